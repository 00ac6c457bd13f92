package cluster

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/bits"
	"net/netip"
	"reflect"
	"strings"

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
		example := cmp.Or(f.Tag.Get("example"), f.Tag.Get("allowed"))
		if f.Tag.Get("required") == "" {
			continue
		} else if !placed && (fieldKey(f) != "name" || label.MatchString(n.Value)) {
			if example, placed = asElement(f.Type, path, n), true; f.Type.Kind() == reflect.Slice {
				example = "[" + asElement(f.Type.Elem(), path, n) + "]"
			}
		}
		pairs = append(pairs, fieldKey(f)+": "+example)
	}
	if t == reflect.TypeFor[Addon]() && !placed {
		pairs = append(pairs, "file: "+abbreviate(n.Value))
	}
	if len(pairs) == 0 || n.Kind != yaml.ScalarNode || t == reflect.TypeFor[Cluster]() {
		return "valid keys: " + strings.Join(keysOf(t), ", ")
	}
	return "use {" + strings.Join(pairs, ", ") + "}"
}

// asElement is how one value is written where a type is expected.
func asElement(t reflect.Type, path string, n *yaml.Node) string {
	a, err := netip.ParseAddr(n.Value)
	switch {
	case n.Kind == yaml.MappingNode:
		return "{…}"
	case err == nil && t == prefixType:
		return lengthened(path, a).String()
	case t.Kind() == reflect.Struct && !isScalarStruct(t):
		return strings.TrimPrefix(asMapping(t, path, n), "use ")
	}
	return abbreviate(n.Value)
}

// oneLineHint is the hint for an incomplete flag, taint or window on one line, and otherwise empty.
func oneLineHint(t reflect.Type, n *yaml.Node) string {
	switch text := abbreviate(n.Value); {
	case !isWord(n):
	case t == reflect.TypeFor[ExtraArg]() && strings.Contains(text, " --"):
		first, _, _ := strings.Cut(text, " --")
		return "use " + first + "; write each flag as a separate element"
	case t == reflect.TypeFor[ExtraArg]() && argument.MatchString(text):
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

// asList is the hint for a value in place of a list that may be one element or several.
func asList(element reflect.Type, path string, n *yaml.Node) string {
	if element.Kind() != reflect.String || !isWord(n) {
		if hint := oneLineHint(element, n); hint != "" {
			return hint
		}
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
	return "use the form `key: value`"
}

func durationHint(text string) string {
	if number := strings.TrimSpace(strings.TrimSuffix(text, "M")); isNumber(number) && len(number) < 10 {
		return fmt.Sprintf("use %sm, or another unit: s, h, d or w", number)
	}
	return "use a number with a unit: 90s, 5m, 1h30m, 1d, 2w"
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
		return "use CIDR notation, such as 172.16.0.0/12 or fd00:10::/56"
	case strings.HasPrefix(path, "spec.static["):
		return fmt.Sprintf("use %s, or the prefix length of the server's subnet", lengthened(path, a))
	case a.IsUnspecified():
		return "use " + a.String() + "/0; it matches every address"
	case strings.Contains(path, "Subnets"):
		return "use " + lengthened(path, a).String()
	}
	return fmt.Sprintf("use %s, or %s for a single address", lengthened(path, a), single(a))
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
