package cluster

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/input"
)

// scalar decodes one word into v.
func (d *decoder) scalar(n *yaml.Node, path string, tag reflect.StructTag, v reflect.Value) {
	if n.Kind != yaml.ScalarNode {
		d.refuse(n, path, singleHint(n, path, tag, v.Type()), "expected %s, got %s", wanted(v.Type()), describe(n))
		return
	}
	switch {
	case v.Type() == durationType:
		d.duration(n, path, v)
	case v.Type() == prefixType:
		d.prefix(n, path, v)
	case v.Type() == addrType:
		d.address(n, path, v)
	case v.Kind() == reflect.String:
		d.text(n, path, tag, v)
	case v.Kind() == reflect.Bool:
		d.boolean(n, path, v)
	default:
		d.number(n, path, tag, v)
	}
}

func (d *decoder) text(n *yaml.Node, path string, tag reflect.StructTag, v reflect.Value) {
	shown := strconv.Quote(abbreviate(n.Value))
	if v.Type() == secretType {
		shown = "a secret" // problems are printed, and pasted into chats
	}
	allowed := strings.Fields(tag.Get("allowed"))
	if n.Tag == "!!bool" && slices.Contains(allowed, FirewallOn) { // on and off became that on the way
		n.Tag, n.Value = "!!str", map[bool]string{true: FirewallOn, false: FirewallOff}[strings.EqualFold(n.Value, "true")]
	}
	switch {
	case n.Tag == "!!int" && strings.HasSuffix(path, ".mac") && sixty(n.Value) != "":
		d.refuse(n, path, "use \""+sixty(n.Value)+"\", in quotes; if this file is generated, also quote it in the source", "%s is a number; YAML 1.1 parsers (Ansible, PyYAML, Ruby) convert colon-separated digits to a number", n.Value)
	case n.Tag == "!!bool" && tag.Get("text") != "":
		v.SetString(n.Value)
	case n.Tag == "!!bool" && tag.Get("allowed") != "":
		d.refuse(n, path, "allowed: "+strings.ReplaceAll(tag.Get("allowed"), " ", ", "), "%s is a boolean, expected a string", n.Value)
	case n.Tag == "!!bool":
		d.refuse(n, path, "quote the value; if this file is generated, also quote it in the source", "%s is a boolean, expected a string; YAML 1.1 parsers (Ansible, PyYAML, Ruby) convert yes, no, on and off to booleans", strings.Trim(shown, `"`))
	case !isText(n) && n.Style&yaml.TaggedStyle != 0:
		d.refuse(n, path, "remove the tag "+n.Tag, "%s has the unsupported YAML tag %s", shown, n.Tag)
	case !isText(n):
		d.refuse(n, path, "quote the value", "%s is %s in YAML, expected a string", strings.Trim(shown, `"`), kindOf(n))
	case n.Style == 0 && strings.IndexAny(n.Value, "“”„‘’‚«»") == 0:
		d.refuse(n, path, "replace them with straight quotes", "%s has typographic quotes, which YAML treats as part of the value", strings.Trim(shown, `"`))
	case len(allowed) > 0 && !slices.Contains(allowed, n.Value):
		d.refuse(n, path, allowedHint(n.Value, allowed), "unsupported value %s", shown)
	case n.Value == "" && tag.Get("text") == "" && tag.Get("required") != "" && !strings.HasSuffix(path, "]"):
		d.refuse(n, path, exampleOf(lastKey(path), tag), "has no value")
	case n.Value == "" && tag.Get("text") == "":
		d.refuse(n, path, "set a value, or remove the key", "has no value")
	default:
		v.SetString(n.Value)
	}
}

// isText says that a word may be taken as it stands: digits and dates are text where
// text is expected, and nobody thinks of the quotes that YAML wants around them.
func isText(n *yaml.Node) bool {
	return slices.Contains([]string{"!!str", "!!int", "!!float", "!!timestamp"}, n.Tag)
}

// sixty writes a number to the base of 60 as the MAC address that it was, "" when it was none.
func sixty(number string) string {
	n, err := strconv.ParseInt(number, 10, 64)
	var groups [6]string
	for i := 5; i > 0; i-- {
		groups[i] = fmt.Sprintf("%02d", n%60)
		n /= 60
	}
	if err != nil || n < 1 || n > 99 {
		return ""
	}
	groups[0] = fmt.Sprintf("%02d", n)
	return strings.Join(groups[:], ":")
}

// oldTruth are the words that are true or false in YAML 1.1, as most people know it,
// and text in 1.2.
var oldTruth = map[string]bool{"yes": true, "on": true, "no": false, "off": false}

// truth reads a word of YAML 1.1 that is not in quotes.
func truth(n *yaml.Node) (is, ok bool) {
	if n.Kind != yaml.ScalarNode || n.Tag != "!!str" || n.Style != 0 {
		return false, false
	}
	is, ok = oldTruth[strings.ToLower(n.Value)]
	return is, ok
}

func (d *decoder) boolean(n *yaml.Node, path string, v reflect.Value) {
	switch strings.ToLower(n.Value) {
	case "true", "yes", "on":
		v.SetBool(true)
	case "false", "no", "off":
		v.SetBool(false)
	case "0", "n", "disable", "disabled", "none":
		d.refuse(n, path, "use false", "%s is not a boolean", quoted(n))
	default:
		d.refuse(n, path, booleanHint(n.Value), "%s is not a boolean", quoted(n))
	}
}

// number decodes a whole number in decimal: octal and hexadecimal are accepted by
// YAML, and never what was meant here.
func (d *decoder) number(n *yaml.Node, path string, tag reflect.StructTag, v reflect.Value) {
	low, high := 0.0, float64(math.MaxInt32)
	switch v.Kind() {
	case reflect.Uint16:
		high = math.MaxUint16
	case reflect.Uint32:
		high = math.MaxUint32
	case reflect.Int64:
		high = 1 << 53 // bytes: as far as every reader of JSON counts exactly
	}
	i, err := strconv.ParseInt(n.Value, 10, 64)
	if err == nil && (float64(i) < low || float64(i) > high) {
		d.refuse(n, path, numberHint(n.Value, tag, high), "%s is out of range: must be between %.0f and %.0f", n.Value, low, high)
		return
	} else if err != nil {
		d.refuse(n, path, or(roundedHint(path, n.Value), numberHint(n.Value, tag, high)), "%s must be an integer between %.0f and %.0f", quoted(n), low, high)
		return
	}
	if octal, err := strconv.ParseInt(n.Value, 8, 64); err == nil && n.Tag != "!!str" && octal != i && strings.HasPrefix(n.Value, "0") {
		d.add(SeverityWarning, place{n.Line, n.Column}, path, fmt.Sprintf("use %d", i), fmt.Sprintf("%s is read as %d by muster, but as %d by YAML 1.1 parsers (Ansible, PyYAML, Ruby)", n.Value, i, octal))
	}
	if v.CanInt() {
		v.SetInt(i)
	} else {
		v.SetUint(uint64(i))
	}
}

func (d *decoder) duration(n *yaml.Node, path string, v reflect.Value) {
	t, err := input.Duration(n.Value)
	if err != nil {
		d.refuse(n, path, durationHint(n.Value), "%s is not a valid duration: %v", quoted(n), err)
		return
	}
	v.SetInt(int64(t))
}

func (d *decoder) address(n *yaml.Node, path string, v reflect.Value) {
	a, err := netip.ParseAddr(n.Value)
	before, _, ranged := strings.Cut(n.Value, "/")
	port, noPort := netip.ParseAddrPort(n.Value)
	switch prefixes, _ := input.Range(n.Value); {
	case len(prefixes) > 0:
		d.refuse(n, path, "use "+prefixes[0].Addr().String(), "%s is a range, expected a single address or, in a list, at most %d addresses", quoted(n), maxRangeAddresses)
	case isReversed(n.Value):
		d.refuse(n, path, "use "+reversed(n.Value), "the range %s ends before it begins", quoted(n))
	case err != nil && ranged && strings.HasPrefix(path, "spec.discovery[") && isNetwork(n.Value):
		d.refuse(n, path, "remove it and add {subnet: "+n.Value+"} to spec.discovery", "%s is a range, expected a single address", quoted(n))
	case err != nil && ranged && !strings.Contains(n.Value, "//") && nearAddress(before) != "":
		d.refuse(n, path, use(nearAddress(before), ""), "%s is a range, expected a single address", quoted(n))
	case err != nil && noPort == nil:
		d.refuse(n, path, "use "+port.Addr().String(), "%s must not include a port", quoted(n))
	case err != nil:
		d.refuse(n, path, use(nearAddress(n.Value), "remove it, or use the host's IP address"), "%s is not a valid IP address", quoted(n))
	case a.Zone() != "" || a.Is4In6():
		d.refuse(n, path, "use "+a.Unmap().WithZone("").String(), "%s must not have a zone or be an IPv4-mapped address", quoted(n))
	default:
		v.Set(reflect.ValueOf(a))
	}
}

// isNetwork says that text is a whole range, and not an address with its length.
func isNetwork(text string) bool {
	p, err := netip.ParsePrefix(text)
	return err == nil && p == p.Masked() && !p.IsSingleIP()
}

func (d *decoder) prefix(n *yaml.Node, path string, v reflect.Value) {
	p, err := netip.ParsePrefix(n.Value)
	switch {
	case err != nil && isReversed(n.Value):
		d.refuse(n, path, "use "+reversed(n.Value), "the range %s ends before it begins", quoted(n))
	case err != nil:
		d.refuse(n, path, prefixHint(path, n.Value), "%s is not a valid CIDR", quoted(n))
	case p.Addr().Is4In6():
		d.refuse(n, path, use(netip.PrefixFrom(p.Addr().Unmap(), unmappedLength(p)).String(), ""), "%s is an IPv4-mapped address", quoted(n))
	default:
		v.Set(reflect.ValueOf(p))
	}
}

// unknown reports a key that nothing in t is called, and returns the key that was
// probably meant, or "".
func (d *decoder) unknown(kn, mapping *yaml.Node, path string, t reflect.Type) string {
	at := place{kn.Line, kn.Column}
	if d.omits(SeverityError, at) { // the hint is expensive
		d.add(SeverityError, at, path, "", "unknown key")
		return ""
	}
	near := cmp.Or(virtualIPKey(kn.Value, t), nearest(kn.Value, keysOf(t)))
	if selectsLink(kn.Value, mapping, t) {
		near = "via"
	}
	d.add(SeverityError, at, join(path, abbreviate(kn.Value)), keyHint(kn.Value, near, mapping, path, t), "unknown key")
	return near
}

// keyPaths caches the result of pathsBelow for each type.
var keyPaths sync.Map

// pathOf finds the first place below t where a key is known. path is the place of t.
func pathOf(key string, t reflect.Type, path string) string {
	if below := pathsBelow(t)[key]; below != "" {
		return strings.TrimPrefix(path+below, ".")
	}
	return ""
}

// pathsBelow maps each key below a type to its first path from there.
func pathsBelow(t reflect.Type) map[string]string {
	if cached, ok := keyPaths.Load(t); ok {
		return cached.(map[string]string)
	}
	paths := map[string]string{}
	include := func(step string, inner reflect.Type) {
		for key, below := range pathsBelow(inner) {
			paths[key] = or(paths[key], step+below)
		}
	}
	if t.Kind() == reflect.Slice {
		include("[]", t.Elem())
	} else if t.Kind() == reflect.Struct && !isScalarStruct(t) {
		for _, key := range keysOf(t) {
			paths[key] = "." + key
		}
		for f := range fieldsOf(t) {
			if !ofServers[fieldKey(f)] {
				include("."+fieldKey(f), f.Type)
			}
		}
	}
	keyPaths.Store(t, paths)
	return paths
}

// fieldsOf yields the fields of a struct type in order.
func fieldsOf(t reflect.Type) func(func(reflect.StructField) bool) {
	return func(yield func(reflect.StructField) bool) {
		for i := range t.NumField() {
			if !yield(t.Field(i)) {
				return
			}
		}
	}
}

// nearest returns the known word that was probably meant by word, "" when none is
// close: at most a third of its letters differ, capitals aside.
func nearest(word string, known []string) string {
	if len(word) > 40 { // longer than every key; the distance would take its time
		return ""
	}
	best, distance := "", len(word)/3+1
	for _, k := range known {
		if n := edits(strings.ToLower(word), strings.ToLower(k)); n < distance {
			best, distance = k, n
		}
	}
	return best
}

// edits is the Levenshtein distance of two words in bytes.
func edits(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			next := diagonal
			if a[i] != b[j] {
				next = 1 + min(diagonal, row[j], row[j+1])
			}
			diagonal, row[j+1] = row[j+1], next
		}
	}
	return row[len(b)]
}

// isNull says that a node is nothing: an empty value, ~ or null.
func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// isPlain says that JSON has a word for x.
func isPlain(x any) bool {
	switch x := x.(type) {
	case nil, bool, int, int64, uint64, string:
		return true
	case float64:
		return !math.IsNaN(x) && !math.IsInf(x, 0)
	}
	return false
}

// describe names the value at a node, for the "got" part of a message.
func describe(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a mapping"
	case yaml.SequenceNode:
		return "a list"
	}
	return quoted(n)
}

// quoted shows a scalar's value as it stands, shortened.
func quoted(n *yaml.Node) string { return strconv.Quote(abbreviate(n.Value)) }

// kindOf names what YAML takes a scalar for.
func kindOf(n *yaml.Node) string {
	switch n.Tag {
	case "!!int", "!!float":
		return "a number"
	case "!!bool":
		return "a boolean"
	case "!!null":
		return "null"
	case "!!timestamp":
		return "a date"
	}
	return "a " + strings.TrimPrefix(n.Tag, "!!")
}

// wanted names what a type is written as.
func wanted(t reflect.Type) string {
	switch {
	case t == durationType:
		return "a duration such as 5m"
	case t == prefixType:
		return "an address in CIDR notation"
	case t == addrType:
		return "an IP address"
	case t.Kind() == reflect.String:
		return "a string"
	case t.Kind() == reflect.Bool:
		return "true or false"
	}
	return "an integer"
}

// abbreviate keeps a value short enough for one line of a terminal.
func abbreviate(s string) string {
	const limit = 60
	if r := []rune(s[:min(len(s), 4*limit+4)]); len(r) > limit {
		return string(r[:limit]) + "…"
	}
	return s
}
