package yamltext

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"os/exec"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"gopkg.in/yaml.v3"
	"pgregory.net/rapid"
)

var awkward = []string{
	"", "yes", "on", "N", "0123", "089", "1e3", "1e999", "1:20", "1:20.5", "null", "~", "=", "<<", "true", ".inf", ".NaN", "0x_", "0b_", "0_", "1_", "1._", "0o7",
	"0x" + strings.Repeat("f", 20), "2026-01-02", "2026-13-45", "2001-12-14 21:59:43.10 -5", "2001-12-14t21:59:43",
	"\n", "\n\n", "\n  x\n", " x\ny", "\tx\ny", "x\n\n\n", "x\n y\n", " x", "x ", "a\tb", "a\u2028b", "a\u0085b", "a\n\u2029", "a\r\nb", "\ufeffx",
	"---", "...", "- x", "? x", "a: b", "a #b", "!", "&a", "*", "\x00\x1b\x7f", "é😀", marker + "41", "\n" + strings.Repeat("\x01", 50), strings.Repeat("\n", 300),
}

func texts() *rapid.Generator[string] {
	joined := rapid.Map(rapid.SliceOfN(rapid.SampledFrom(awkward), 1, 3), func(parts []string) string { return strings.Join(parts, "") })
	return rapid.OneOf(joined, rapid.String(), rapid.StringMatching(`[-+.0-9_:exob]{1,6}`), rapid.StringMatching(`[ \n\ta#:-]{1,8}`))
}

type name string

type embedded struct {
	Inline string `yaml:"inline"`
}

type document struct {
	embedded `yaml:",inline"`
	Named    name              `yaml:"named"`
	Pointer  *string           `yaml:"pointer"`
	Flow     []string          `yaml:"flow,flow"`
	Free     any               `yaml:"free"`
	Map      map[string]string `yaml:"map"`
}

// written returns YAML with text in every position, from a Go value, from Encode and from nodes.
// Each of the documents must decode to want.
func written(t rapid.TB, text string) (documents []string, want any) {
	value := func() document {
		text := text
		return document{embedded{text}, name(text), &text, []string{text}, []any{[]any{map[string]any{"k": text}}}, map[string]string{text: text}}
	}
	var encoded yaml.Node
	if err := Encode(&encoded, value()); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	node := func(kind yaml.Kind, content ...*yaml.Node) *yaml.Node {
		return &yaml.Node{Kind: kind, Content: content}
	}
	flow, folded := node(yaml.SequenceNode, String(text)), String(text)
	flow.Style, folded.Style = yaml.FlowStyle, yaml.FoldedStyle
	built := node(yaml.MappingNode, String("inline"), String(text), String("named"), &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text},
		String("pointer"), folded, String("flow"), flow,
		String("free"), node(yaml.SequenceNode, node(yaml.SequenceNode, node(yaml.MappingNode, String("k"), String(text)))),
		String("map"), node(yaml.MappingNode, String(text), String(text)))
	given := value()
	for _, v := range []any{&given, &encoded, built} {
		data, err := Marshal(v)
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		documents = append(documents, string(data))
	}
	if !reflect.DeepEqual(given, value()) {
		t.Fatalf("%q: Marshal modified its argument: %+v", text, given)
	}
	// The cluster file's template and cloud-config quote text like this.
	documents = append(documents, strings.ReplaceAll("{inline: @, named: @, pointer: @, flow: [@], free: [[{k: @}]], map: {? @ : @}}", "@", strconv.Quote(text)))
	return documents, map[string]any{
		"inline": text, "named": text, "pointer": text, "flow": []any{text},
		"free": []any{[]any{map[string]any{"k": text}}}, "map": map[string]any{text: text},
	}
}

func TestRoundTrip(t *testing.T) {
	check := func(t rapid.TB, text string) {
		documents, want := written(t, text)
		for _, data := range documents {
			var got any
			if err := yaml.Unmarshal([]byte(data), &got); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("%q was written as\n%s\nand read as %q, %v", text, data, got, err)
			}
		}
	}
	for _, text := range awkward {
		check(t, text)
	}
	rapid.Check(t, func(t *rapid.T) { check(t, texts().Draw(t, "text")) })
}

// TestRoundTripInPyYAML uses the YAML 1.1 reader of cloud-init.
func TestRoundTripInPyYAML(t *testing.T) {
	if exec.Command("/usr/bin/python3", "-c", "import yaml").Run() != nil {
		t.Skip("PyYAML is not installed")
	}
	all, samples := awkward, 3000
	if testing.Short() {
		samples = 150
	}
	for seed := range samples {
		all = append(all, texts().Example(seed))
	}
	var cases [][2]any
	for _, text := range all {
		documents, want := written(t, text)
		for _, data := range documents {
			cases = append(cases, [2]any{data, want})
		}
	}
	in, err := json.Marshal(cases)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/usr/bin/python3", "-c", `
import json, sys, yaml
for data, want in json.load(sys.stdin.buffer):
    try:
        got = yaml.safe_load(data)
    except Exception as e:
        got = e
    if got != want:
        print(ascii(data), "was read as", ascii(got))
`)
	cmd.Stdin = bytes.NewReader(in)
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestOrdinaryValuesAreWrittenAsByYAMLv3(t *testing.T) {
	documents := []any{
		map[string]any{"address": netip.MustParseAddr("10.0.0.1"), "wait": time.Minute, "nil": []string(nil), "n": 1.5, "a10": true, "a9": nil, "binary": "\xff"},
	}
	for _, text := range []string{"", "a", "v1.36.3", "10.0.0.1", "10.0.0.0/8", "fd00::1", "::1", "--v=4", "a: b", "yes", "0123", "1:20", "5m", "a\nb\n", "a\n\n", "é", "5b0c6d1f"} {
		documents = append(documents, document{Named: name(text), Flow: []string{text}, Map: map[string]string{text: text, "z": "", "0": ""}})
	}
	var want bytes.Buffer
	e := yaml.NewEncoder(&want)
	e.SetIndent(2)
	for _, d := range documents {
		if err := e.Encode(d); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := Marshal(documents...); err != nil || string(got) != want.String() {
		t.Errorf("got %v\n%s\nwant\n%s", err, got, &want)
	}
}

func TestParsedScalarsKeepTheirSpelling(t *testing.T) {
	const text = "a: yes\nb: 0644\nc: 1:20\nd: 'on' # why\n"
	var n yaml.Node
	if err := yaml.Unmarshal([]byte(text), &n); err != nil {
		t.Fatal(err)
	}
	if got, err := Marshal(&n); err != nil || string(got) != text {
		t.Errorf("got %q, %v", got, err)
	}
}
