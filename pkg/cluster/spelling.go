package cluster

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// A spelling rewrites the other accepted forms of a value to the canonical one before the value
// is decoded, so validation and rendering see only that. It leaves anything that it does not
// understand unchanged, to be reported as the user wrote it. It also leaves values that
// worked in an earlier release, such as a host name in upper case, so that they render as before.
type spelling struct {
	// whole rewrites the value of the key.
	whole func(*yaml.Node) *yaml.Node
	// element rewrites an element of a list of mappings to one element or several.
	element func(*yaml.Node) []*yaml.Node
	// split rewrites an element of a list of scalars to one element or several.
	split func(string) []string
	// word rewrites a scalar: the value of the key, or each element after split.
	word func(string) string
	// merge rewrites the first elements of a list to one, and returns how many it used.
	merge func([]*yaml.Node) (*yaml.Node, int)
	// unlessStored marks rewrites of values that an earlier release accepted. Stored files keep them.
	unlessStored bool
}

// spellings are indexed by the Go names of type and field. Enumerations, addresses and prefixes
// need no entry (see spellingOf), nor do numbers, booleans and durations (see decoder.scalar).
var spellings = map[string]spelling{
	"Metadata.Name":               {word: spellName},
	"Spec.ID":                     {word: spellClusterID},
	"Spec.Discovery":              {element: spellDiscovery},
	"StaticServer.Addresses":      {element: spellStaticAddress},
	"StaticMatch.MAC":             {word: spellMAC},
	"StaticMatch.Address":         {word: spellAddress},
	"StaticNeighbor.CustomerAS":   {word: spellASN},
	"StaticNeighbor.PeerAS":       {word: spellASN},
	"Servers.Electors":            {split: splitCommas, word: spellHardwareID},
	"Eligible.List":               {whole: spellNameList},
	"Enrol.Hardware":              {split: splitCommas, word: spellHardwareID},
	"Join.CA":                     {word: spellKeyHash},
	"Discovery.Subnet":            {word: spellSubnet},
	"AgentSource.URLs":            {word: spellURL},
	"AgentSource.SHA256":          {whole: spellDigests},
	"Artifacts.Mirrors":           {word: spellMirror},
	"Artifacts.Architectures":     {split: splitCommas, word: oneOf(architectures)},
	"ArtifactVersions.Agent":      {word: spellVersion},
	"ArtifactVersions.Containerd": {word: spellVersion},
	"ArtifactVersions.Runc":       {word: spellVersion},
	"ArtifactVersions.CNIPlugins": {word: spellVersion},
	"ArtifactVersions.Crictl":     {word: spellVersion},
	"ImageArchive.Name":           {word: spellName},
	"ImageArchive.URLs":           {word: spellURL},
	"SSH.AuthorizedKeys":          {whole: spellLines},
	"Proxy.HTTP":                  {word: spellProxy},
	"Proxy.HTTPS":                 {word: spellProxy},
	"Proxy.NoProxy":               {split: splitRanges, word: spellPrefix, unlessStored: true},
	"Trust.CAs":                   {split: func(text string) []string { return []string{text} }}, // PEM has spaces
	"Kubernetes.Version":          {word: spellVersion},
	"Kubernetes.Endpoint":         {whole: spellEndpoint},
	"Kubernetes.PodSubnets":       {split: splitAddressList, word: spellNetwork},
	"Kubernetes.ServiceSubnets":   {split: splitAddressList, word: spellNetwork},
	"Kubernetes.DNSDomain":        {word: spellDomain},
	"Kubernetes.CertSANs":         {split: splitSANs, word: spellDomain},
	"Kubernetes.ImageRepository":  {word: spellImage},
	"Kubernetes.FeatureGates":     {whole: spellPairs},
	"CloudController.Addon":       {word: spellName},
	"NodeRule.Labels":             {whole: spellPairs},
	"NodeRule.Taints":             {whole: spellTaints, element: spellTaint},
	"Component.ExtraArgs":         {whole: spellArgs, merge: mergeArg, element: spellArg},
	"EtcdOptions.ExtraArgs":       {whole: spellArgs, merge: mergeArg, element: spellArg},
	"ExtraArg.Name":               {word: spellFlag},
	"ExtraVolume.Name":            {word: spellName},
	"Audit.Policy":                {whole: withoutMetadata},
	"Audit.MaxAge":                {word: spellDays},
	"Audit.MaxSize":               {word: spellMegabytes},
	"AuditPolicy.OmitStages":      {split: splitCommas, word: oneOf(auditStages)},
	"AuditRule.OmitStages":        {split: splitCommas, word: oneOf(auditStages)},
	"Network.ElasticIPs":          {element: spellElasticIP},
	"ElasticIP.Address":           {word: spellSingleIP},
	"BGP.Namespace":               {word: spellName},
	"KubeVIP.Image":               {word: spellImage},
	"Pool.Name":                   {word: spellName},
	"Firewall.Allow":              {element: spellOpening},
	"Addon.Name":                  {word: spellName},
	"Addon.SHA256":                {word: spellDigest},
	"AddonWait.Rollout":           {word: spellRollout},
	"AddonWait.Of":                {word: spellObject},
	"AddonWait.CRD":               {word: spellDomain},
	"AddonWait.Namespace":         {word: spellName},
	"Upkeep.Window":               {element: spellWindow},
	"Window.Days":                 {split: splitDays},
	"Window.From":                 {word: spellTime},
	"Window.To":                   {word: spellEndTime},
	"Window.Zone":                 {word: spellZone},
	"Snapshots.Recipients":        {word: spellRecipient},
	"Registry.Name":               {word: spellRegistry},
	"S3.Bucket":                   {word: spellBucket},
	"S3.Prefix":                   {word: spellKeyPrefix, unlessStored: true},
	"S3.Region":                   {word: spellRegion, unlessStored: true},
	"OIDC.Issuer":                 {word: spellURL, unlessStored: true},
	"AuditRule.Verbs":             {split: splitCommas, word: strings.ToLower, unlessStored: true},
	"Upkeep.MaxUnavailable":       {word: spellPercentage, unlessStored: true},
	"NodePrefixLength.IPv4":       {word: spellPrefixLength},
	"NodePrefixLength.IPv6":       {word: spellPrefixLength},

	"Kubernetes.Kubelet":               {whole: spellKubelet, unlessStored: true},
	"Kubernetes.KubeProxy":             {whole: spellKubeProxy, unlessStored: true},
	"Kubernetes.SkipPhases":            {split: splitCommas, word: strings.ToLower, unlessStored: true},
	"Kubernetes.IgnorePreflightErrors": {split: splitCommas, unlessStored: true},
}

func spellingOf(owner reflect.Type, f reflect.StructField) spelling {
	if s, ok := spellings[owner.Name()+"."+f.Name]; ok {
		return s
	}
	switch f.Type {
	case addrType:
		return spelling{word: spellAddress}
	case prefixType:
		return spelling{word: spellPrefix}
	case reflect.SliceOf(addrType):
		return spelling{split: splitAddresses, word: spellAddress}
	case reflect.SliceOf(prefixType):
		return spelling{split: splitRanges, word: spellHostOrPrefix}
	}
	if allowed := f.Tag.Get("allowed"); allowed != "" {
		return spelling{word: oneOf(strings.Fields(allowed))}
	}
	return spelling{}
}

// maxExpanded limits the list elements that ranges and other short forms add to one file. A
// single IPv6 range can stand for 254 prefixes.
const maxExpanded = 10_000

// canonical returns the value of a field in its canonical form. New nodes have the position of
// the text that they came from.
func (d *decoder) canonical(n *yaml.Node, path string, owner reflect.Type, f reflect.StructField) *yaml.Node {
	s := spellingOf(owner, f)
	if !isRewritable(n) || d.stored && s.unlessStored {
		return n
	}
	if s.split != nil && d.expanded > maxExpanded { // already reported
		d.broken[path] = true
		return sequenceAt(n)
	}
	if s.word != nil || f.Type == endpointType || f.Type.Kind() >= reflect.Bool && f.Type.Kind() <= reflect.Uint64 {
		n = respelt(n, strings.TrimSpace)
	}
	if s.whole != nil {
		n = s.whole(n)
	}
	if f.Type.Kind() != reflect.Slice {
		return respelt(n, s.word)
	}
	if s.isElement(n, f.Type.Elem()) {
		n = sequenceAt(n, n)
	}
	if n.Kind != yaml.SequenceNode {
		return n
	}
	list := sequenceAt(n)
	for i, used := 0, 1; i < len(n.Content); i += used {
		item := n.Content[i]
		if s.merge != nil {
			item, used = s.merge(n.Content[i:])
		} else if s.word != nil {
			item = respelt(item, strings.TrimSpace)
		}
		items := s.elements(item)
		if d.expanded += len(items) - 1; d.expanded > maxExpanded && len(items) > 1 {
			d.refuse(item, path, "use CIDRs instead of ranges", "the ranges and lists in this file expand to more than %d elements", maxExpanded)
			return sequenceAt(n)
		}
		for _, item := range items {
			if len(items) > 1 || len(list.Content) != i {
				d.written[index(path, len(list.Content))] = index(d.writtenPath(path), i)
			}
			list.Content = append(list.Content, respelt(item, s.word))
		}
	}
	return list
}

// isElement reports whether n, written in place of a list, can only be the list's one element.
func (s spelling) isElement(n *yaml.Node, element reflect.Type) bool {
	switch {
	case n.Kind == yaml.MappingNode:
		return containsOthers(element) && len(n.Content) > 0 && strings.IndexAny(n.Content[0].Value, "-"+typographicDashes) != 0
	case !isWord(n) || strings.IndexAny(n.Value, typographicDashes) == 0:
		return false
	case containsOthers(element):
		_, message := ambiguity(n, element)
		return message != "" || s.elements(n)[0] != n
	}
	// A space or comma may separate elements, and a hyphen may be a list marker without its space.
	return s.split != nil || !strings.ContainsAny(n.Value, " \t\n,;") && n.Value[0] != '-'
}

// elements returns the elements that one element stands for: at least one.
func (s spelling) elements(n *yaml.Node) []*yaml.Node {
	var nodes []*yaml.Node
	if s.element != nil && isRewritable(n) {
		nodes = s.element(n)
	} else if s.split != nil && isWord(n) {
		for _, text := range s.split(n.Value) {
			nodes = append(nodes, respelt(n, func(string) string { return text }))
		}
	}
	if len(nodes) == 0 {
		return []*yaml.Node{n}
	}
	return nodes
}

// writtenPath translates a path in the canonical file to the path in the user's file. They differ
// in a list in which an element stands for several.
func (r *report) writtenPath(path string) string {
	for p := path; p != ""; p = parent(p) {
		if written, ok := r.written[p]; ok {
			return written + path[len(p):]
		}
	}
	return path
}

// writtenIndex is the index in the user's list of what became element i.
func (r *report) writtenIndex(list string, i int) string {
	path := r.writtenPath(index(list, i))
	return path[strings.LastIndex(path, "[")+1 : len(path)-1]
}

var elementPath = regexp.MustCompile(`\bspec(\.\w+|\[\d+\])*\[\d+\]`)

// asWritten gives problems the paths of the user's file. If several parts of one element have a
// problem, only the first part's problems are kept.
func (d *decoder) asWritten(problems []Problem) []Problem {
	first := map[string]string{}
	kept := problems[:0]
	for _, p := range problems {
		written := d.writtenPath(p.Path)
		key := fmt.Sprint(p.Severity, " ", written)
		if part, seen := first[key]; !seen || part == p.Path {
			first[key], p.Path = p.Path, written
			p.Hint, p.Message = elementPath.ReplaceAllStringFunc(p.Hint, d.writtenPath), elementPath.ReplaceAllStringFunc(p.Message, d.writtenPath)
			kept = append(kept, p)
		}
	}
	return kept
}

// isRewritable is false for the nodes that decoder.value must see as they are in order to refuse them.
func isRewritable(n *yaml.Node) bool {
	return n.Kind != yaml.AliasNode && n.Anchor == "" && n.Style&yaml.TaggedStyle == 0 && !strings.Contains(n.Value, privateKeyMark)
}

// isWord reports whether n is a scalar with text that may be rewritten.
func isWord(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && isText(n) && n.Value != "" && isRewritable(n)
}

func respelt(n *yaml.Node, word func(string) string) *yaml.Node {
	if word != nil && isWord(n) {
		if text := word(n.Value); text != n.Value {
			return wordAt(n, text)
		}
	}
	return n
}

func wordAt(at *yaml.Node, text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Style: at.Style, Value: text, Line: at.Line, Column: at.Column}
}

func sequenceAt(at *yaml.Node, content ...*yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Content: content, Line: at.Line, Column: at.Column}
}

// mappingAt makes a mapping of keys and values, which alternate in pairs.
func mappingAt(at *yaml.Node, pairs ...string) *yaml.Node {
	m := &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: at.Line, Column: at.Column}
	for _, text := range pairs {
		m.Content = append(m.Content, wordAt(at, text))
	}
	return m
}

// valueIndex returns the index in n.Content of a key's value, or -1.
func valueIndex(n *yaml.Node, key string) int {
	for i := 0; n.Kind == yaml.MappingNode && i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return i + 1
		}
	}
	return -1
}

// withValue returns a copy of a mapping in which the value at an index is replaced.
func withValue(n *yaml.Node, i int, value *yaml.Node) *yaml.Node {
	m := mappingAt(n)
	m.Content = slices.Clone(n.Content)
	m.Content[i] = value
	return m
}
