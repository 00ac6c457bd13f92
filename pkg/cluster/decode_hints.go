package cluster

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/bits"
	"net/netip"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/input"
)

// asMapping is the hint for one value in place of a mapping: it as the first of the keys
// that must be there and can have it, where these are words.
func asMapping(t reflect.Type, path string, n *yaml.Node) string {
	if hint := oneLineHint(t, n); hint != "" {
		return hint
	}
	var pairs []string
	placed := n.Kind != yaml.ScalarNode || isNull(n)
	for f := range fieldsOf(t) {
		first, _, _ := strings.Cut(f.Tag.Get("allowed"), " ")
		example := cmp.Or(f.Tag.Get("example"), first)
		if f.Tag.Get("required") == "" && f.Tag.Get("usual") == "" { // usual: required in most cases
			continue
		} else if !placed && (fieldKey(f) != "name" || label.MatchString(n.Value)) && first == "" && canHold(f.Type, n.Value) {
			if example, placed = asElement(f.Type, path, n), true; f.Type.Kind() == reflect.Slice {
				example = "[" + asElement(f.Type.Elem(), path, n) + "]"
			}
		}
		pairs = append(pairs, fieldKey(f)+": "+example)
	}
	if t == reflect.TypeFor[Addon]() && !placed {
		pairs = append(pairs, "file: "+yamlWord(abbreviate(n.Value)))
	}
	if n.Kind == yaml.SequenceNode && len(n.Content) > 0 && n.Content[0].Kind == yaml.MappingNode {
		return unwrap
	}
	if t == endpointType && len(n.Content) > 0 && isWord(n.Content[0]) {
		return use(n.Content[0].Value, unwrap)
	}
	if len(pairs) == 0 || n.Kind != yaml.ScalarNode || abbreviate(n.Value) != n.Value || t == reflect.TypeFor[Cluster]() {
		return "remove it, or use a mapping with these keys: " + strings.Join(keysOf(t), ", ")
	}
	return "use {" + strings.Join(pairs, ", ") + "}"
}

// canHold reports whether text can be meant as a value of a type, or as its one element.
func canHold(t reflect.Type, text string) bool {
	switch {
	case t.Kind() == reflect.Slice:
		return canHold(t.Elem(), text)
	case isScalarStruct(t):
		return nearPrefix("", text) != ""
	}
	return t.Kind() == reflect.String || isNumber(text)
}

// asElement is how one value is written where a type is expected.
func asElement(t reflect.Type, path string, n *yaml.Node) string {
	switch {
	case t == prefixType && nearPrefix(path, n.Value) != "":
		return nearPrefix(path, n.Value)
	case t == addrType && nearAddress(n.Value) != "":
		return yamlWord(nearAddress(n.Value))
	}
	return yamlWord(abbreviate(n.Value))
}

// oneLineHint is the hint for an incomplete flag, taint or window on one line, and otherwise empty.
func oneLineHint(t reflect.Type, n *yaml.Node) string {
	switch text := abbreviate(n.Value); {
	case !isWord(n) || text != n.Value:
	case t == reflect.TypeFor[ExtraArg]() && argument.MatchString(text) && !isNumber(text):
		return "use --" + text + "=true, or another value after the ="
	case t == reflect.TypeFor[NodeTaint]() && taintLine.MatchString(text+":NoSchedule"):
		return "use " + text + ":NoSchedule, or the effect PreferNoSchedule or NoExecute"
	case t == reflect.TypeFor[Window]() && len(splitDays(text)) > 0:
		return fmt.Sprintf("use %q; a window needs a start and an end time", text+" 02:00-05:00")
	case t == reflect.TypeFor[Window]():
		return `use "Sat 02:00-05:00"; the form is [DAYS] FROM-TO [ZONE]`
	}
	return ""
}

// ambiguity describes a taint or window on one line that is well-formed but easily misread.
func ambiguity(n *yaml.Node, t reflect.Type) (hint, message string) {
	switch {
	case !isWord(n):
	case t == reflect.TypeFor[NodeTaint]() && taintRemoval.MatchString(n.Value):
		return "remove it; to add the taint instead, omit the final hyphen", "is kubectl's syntax for removing a taint, but this list can only add taints"
	case t == reflect.TypeFor[Window]():
		if likely := withBothMeridiems(n.Value); likely != n.Value {
			return fmt.Sprintf("use %q, or the 24-hour clock", likely), "has am or pm on only one of its times"
		}
	}
	return "", ""
}

// asList is the hint for a value in place of a list that may be one element or several.
func asList(element reflect.Type, path string, n *yaml.Node) string {
	switch hint := oneLineHint(element, n); {
	case hint != "":
		return hint
	case n.Kind != yaml.ScalarNode || n.Value == "" || abbreviate(n.Value) != n.Value:
		return "remove it, or use a list"
	case element.Kind() == reflect.Struct && !isScalarStruct(element):
		if mapping, ok := strings.CutPrefix(asMapping(element, path, n), "use "); ok {
			return "use [" + mapping + "]"
		}
		return "remove it, or use a list of mappings with these keys: " + strings.Join(keysOf(element), ", ")
	case element.Kind() != reflect.String:
		return "use [" + asElement(element, path, n) + "]"
	}
	words := strings.FieldsFunc(abbreviate(n.Value), func(r rune) bool { return strings.ContainsRune(" \t\n,;", r) })
	for i, word := range words {
		words[i] = fmt.Sprintf("%q", word)
	}
	return "use [" + strings.Join(words, ", ") + "]"
}

// asPairs is the hint for a value in place of a mapping with free keys.
func asPairs(t reflect.Type, n *yaml.Node) string {
	if n.Kind == yaml.SequenceNode && len(n.Content) == 1 {
		n = n.Content[0]
	}
	switch {
	case isHex(spellDigest(n.Value), 64):
		return "use {amd64: " + spellDigest(n.Value) + "}, or arm64 as the key"
	case nodeWord.MatchString(n.Value) && t.Elem().Kind() == reflect.Bool:
		return "use {" + n.Value + ": true}"
	case nodeWord.MatchString(n.Value) && t.Elem().Kind() == reflect.String:
		return "use {" + n.Value + `: "true"}`
	}
	return "remove it, or use the form `key: value`"
}

var numberAndUnit = regexp.MustCompile(`(?i)(\d{1,4}) *([smhdw]?)`)

func durationHint(text string) string {
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil && seconds >= 60 {
		return fmt.Sprintf("use %ds, or another unit: m, h, d or w", seconds)
	}
	if number := strings.TrimSpace(strings.TrimSuffix(text, "M")); isNumber(number) && len(number) < 10 {
		return fmt.Sprintf("use %sm, or another unit: s, h, d or w", number)
	}
	if m := numberAndUnit.FindStringSubmatch(lookalikes.Replace(bare(text))); m != nil {
		return "use " + m[1] + strings.ToLower(cmp.Or(m[2], "m"))
	}
	return "use a number with a unit (s, m, h, d or w), such as 5m"
}

// reversed swaps the ends of a range.
func reversed(text string) string {
	first, last, _ := strings.Cut(strings.ReplaceAll(text, " ", ""), "-")
	if isNumber(last) {
		last = first[:strings.LastIndex(first, ".")+1] + last
	}
	return last + "-" + first
}

func isReversed(text string) bool {
	_, forwards := input.Range(text)
	_, backwards := input.Range(reversed(text))
	return forwards != nil && backwards == nil
}

func prefixHint(path, text string) string {
	if prefixes, err := input.Range(text); err == nil {
		// The key takes one prefix: propose the smallest that covers the range.
		p, last := prefixes[0], prefixes[len(prefixes)-1].Addr()
		for !p.Contains(last) {
			p = netip.PrefixFrom(p.Addr(), p.Bits()-1).Masked()
		}
		return "use " + p.String() + "; this key takes a single CIDR"
	}
	a, err := netip.ParseAddr(text)
	switch {
	case err != nil || a.Zone() != "":
		return use(nearPrefix(path, text), "use CIDR notation, such as "+examplePrefix(path))
	case strings.HasPrefix(path, "spec.static["):
		return fmt.Sprintf("use %s, or the prefix length of the server's subnet", lengthened(path, a))
	case a.IsUnspecified():
		return "use " + a.String() + "/0; it matches every address"
	case strings.Contains(path, "Subnets"):
		return "use " + lengthened(path, a).Masked().String()
	}
	return fmt.Sprintf("use %s, or %s for a single address", lengthened(path, a).Masked(), single(a))
}

// lengthened gives an address a prefix length that suits its key.
func lengthened(path string, a netip.Addr) netip.Prefix {
	switch {
	case strings.Contains(path, "serviceSubnets") && a.Is6():
		return netip.PrefixFrom(a, 108)
	case a.Is6():
		return netip.PrefixFrom(a, 64)
	case strings.Contains(path, "Subnets"): // up to the last bit that is set, as far as Services take it
		length := 32 - bits.TrailingZeros32(binary.BigEndian.Uint32(a.AsSlice()))
		return netip.PrefixFrom(a, min(max(length, 12), 24))
	}
	return netip.PrefixFrom(a, 24)
}

// examplePrefix is a CIDR that suits a key.
func examplePrefix(path string) string {
	for _, e := range [][2]string{
		{"podSubnets", "172.16.0.0/12"}, {"serviceSubnets", "192.168.0.0/16"}, {"spec.static[", "10.99.14.9/24"},
		{"elasticIPs", "147.75.194.92/32"}, {"pools", "147.75.40.8/29"},
	} {
		if strings.Contains(path, e[0]) {
			return e[1]
		}
	}
	return "10.99.14.0/24"
}

// unmappedLength is the IPv4 prefix length that an IPv4-mapped prefix stands for.
func unmappedLength(p netip.Prefix) int {
	if p.Bits() >= 96 {
		return p.Bits() - 96
	}
	return min(p.Bits(), 32)
}

// unwrap is the hint for a list in place of its one element. It does not repeat the element,
// which may be a secret.
const unwrap = "remove the brackets or hyphens that make it a list"

// confidential matches the keys whose values a hint must not repeat.
var confidential = regexp.MustCompile(`(?i)secret|token|password|username|md5|proxy|webhook|invit|key|recipients|inline|url|mirror|endpoint|value`)

// singleHint is the hint for a list or a mapping in place of one value.
func singleHint(n *yaml.Node, path string, tag reflect.StructTag, t reflect.Type) string {
	switch {
	case n.Kind == yaml.SequenceNode && len(n.Content) > 0 && isWord(n.Content[0]) && t != secretType && !confidential.MatchString(path):
		return use(n.Content[0].Value, unwrap)
	case n.Kind == yaml.SequenceNode && len(n.Content) == 1:
		return unwrap
	case tag.Get("required") != "" && !strings.HasSuffix(path, "]"):
		return exampleOf(lastKey(path), tag)
	}
	return "remove it, or specify a single value"
}

func lastKey(path string) string { return path[strings.LastIndex(path, ".")+1:] }

func booleanHint(text string) string {
	text = strings.ToLower(bare(text))
	if text == "no" || text == "off" || nearest(text, []string{"false", "disabled"}) != "" || text == "flase" {
		return "use false"
	}
	return "use true, or false"
}

// roundedHint is the hint for a duration or size that is not a whole number of its key's unit.
func roundedHint(path, text string) string {
	if age, err := input.Duration(text); err == nil && age > 0 && strings.HasSuffix(path, ".audit.maxAge") {
		return fmt.Sprintf("use %d; this key counts whole days", (age-1)/(24*time.Hour)+1)
	}
	if size, err := input.Size(text); err == nil && size > 0 && size < 1<<50 && strings.HasSuffix(path, ".audit.maxSize") && strings.ContainsFunc(text, unicode.IsLetter) {
		return fmt.Sprintf("use %d; this key counts whole megabytes", (size-1)>>20+1)
	}
	return ""
}

func numberHint(text string, tag reflect.StructTag, high float64) string {
	if n, err := strconv.ParseFloat(nearNumber(text), 64); err == nil && n <= high && (text[0] != '-' || tag.Get("example") == "") {
		return "use " + nearNumber(text)
	}
	if example := tag.Get("example"); example != "" {
		return "for example " + example
	}
	return "remove it, or use a whole number in that range"
}

// calledElsewhere are the hints for keys that people know from other tools.
var calledElsewhere = map[string]string{
	"<<":                   "remove it; repeat the values instead, because anchors and merge keys are not supported",
	"cloud-provider":       "move it to spec.kubernetes.cloudProvider",
	"podSubnet":            "move it to spec.kubernetes.podSubnets",
	"podCIDR":              "move it to spec.kubernetes.podSubnets",
	"serviceSubnet":        "move it to spec.kubernetes.serviceSubnets",
	"serviceCIDR":          "move it to spec.kubernetes.serviceSubnets",
	"controlPlaneEndpoint": "move it to spec.kubernetes.endpoint",
	"kubernetesVersion":    "move it to spec.kubernetes.version",
	"clusterName":          "move it to metadata.name",
	"replicas":             "remove it; spec.servers.expect is the total number of servers, and spec.servers.controlPlanes the number of control planes",
	"workers":              "remove it; spec.servers.expect counts all servers, and those that do not become control planes are workers",
	"certificateKey":       "remove it; the agents distribute the keys",
	"vip":                  "move it to spec.network.elasticIPs; spec.kubernetes.endpoint is the same address with port 6443",
	"autoAssign":           "remove it; manual: true in a pool has the effect of autoAssign: false",
	"cni":                  "move it to spec.network.podNetwork; pod networks other than flannel and calico belong in spec.addons",
}

// keyHint is the hint for an unknown key in a mapping of type t. near is the most similar valid key.
func keyHint(key, near string, mapping *yaml.Node, path string, t reflect.Type) string {
	valid := "; valid keys: " + strings.Join(keysOf(t), ", ")
	switch {
	case selectsLink(key, mapping, t) && valueIndex(mapping, "via") >= 0:
		return "remove it; via is already set"
	case selectsLink(key, mapping, t):
		return "remove it and set " + path + ".via: link"
	case calledElsewhere[key] != "" && virtualIPKey(key, t) == "":
		return calledElsewhere[key]
	case near != "" && valueIndex(mapping, near) < 0:
		return "did you mean " + near + "?"
	case path == "metadata": // where people write what Kubernetes objects have
		return "remove it" + valid
	}
	// The closest place is usually a missing level of indentation.
	if right := cmp.Or(pathOf(key, t, path), pathOf(key, reflect.TypeFor[Cluster](), "")); right != "" {
		return "move it to " + right + valid
	} else if near != "" {
		return "remove it; " + near + " is already set"
	}
	return "remove it" + valid
}
