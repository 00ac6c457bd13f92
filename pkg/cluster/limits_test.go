package cluster

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func numbered(n int, format string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(format, "#", fmt.Sprint(i)))
	}
	return b.String()
}

func TestEqualPoolsGetOneErrorEach(t *testing.T) {
	file := good + "    bgp: {services: builtin}\n    loadBalancer:\n      pools:\n" + numbered(30, "        - {name: p#, addresses: [10.64.0.0/30]}\n")
	_, problems := Parse("c.yaml", []byte(file))
	if len(problems) != 29 {
		t.Fatalf("got %d problems, want 29", len(problems))
	}
	for i, p := range problems {
		if p.Line != 25+i || p.Message != "pool range 10.64.0.0/30 overlaps pool range 10.64.0.0/30, defined on line 24" {
			t.Errorf("got %s", p)
		}
	}
}

func TestRangeTreeFindsTheFirstOverlap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		spans := rapid.SliceOf(rapid.Custom(func(t *rapid.T) span {
			a := netip.MustParseAddr(fmt.Sprint(rapid.SampledFrom([]string{"10.0.0.", "fd00::"}).Draw(t, "family"), rapid.IntRange(0, 40).Draw(t, "address")))
			prefix := netip.PrefixFrom(a, a.BitLen()-rapid.IntRange(0, 6).Draw(t, "host bits"))
			return span{prefix: prefix, own: a, what: poolRange, exclusive: rapid.Bool().Draw(t, "exclusive")}
		})).Draw(t, "spans")
		tree := newRangeTree(spans)
		first := tree.first(poolRange)
		for i, s := range spans {
			for node, prefix := range map[int]netip.Prefix{tree.whole[i]: s.prefix, tree.own[i]: single(s.own)} {
				want := 0
				for want < len(spans) && (!spans[want].exclusive || !spans[want].prefix.Overlaps(prefix)) {
					want++
				}
				if first[node] != want {
					t.Fatalf("%s: got span %d, want %d", prefix, first[node], want)
				}
			}
		}
	})
}

func TestProblemsAreCapped(t *testing.T) {
	lists := "    skipPhases:\n" + numbered(1000, "      - p#\n") + "    certSANs:\n" + numbered(101, "      - _#\n")
	_, problems := Parse("c.yaml", []byte(strings.Replace(good, "  network:", lists+"  network:", 1)))
	if len(problems) != 202 {
		t.Fatalf("got %d problems, want 100 warnings, 100 errors and two counts", len(problems))
	}
	for i, want := range map[int]string{
		99:  "c.yaml:118:9: warning: spec.kubernetes.skipPhases[99]: ",
		100: "c.yaml:1020:9: spec.kubernetes.certSANs[0]: ",
		200: "c.yaml:119:9: warning: 900 more warnings are not shown, starting here; only the first 100 are listed",
		201: "c.yaml:1120:9: 1 more error is not shown, starting here; only the first 100 are listed",
	} {
		if got := problems[i].String(); !strings.HasPrefix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestLongMessageKeepsItsEnd(t *testing.T) {
	_, problems := Parse("c.yaml", []byte(strings.Replace(good, "169.254.169.254", "h/"+strings.Repeat("é", 5000)+"/metadata", 1)))
	if len(problems) != 1 || len([]rune(problems[0].Message)) != maxText || !strings.HasSuffix(problems[0].Message, "muster appends /metadata") {
		t.Errorf("got %v", problems)
	}
}

func TestListLimitsApplyToNewClustersOnly(t *testing.T) {
	file := []byte(strings.Replace(good, "  network:", "    nodes:\n"+numbered(maxNodeRules+1, "      - {match: {tag: t#}, labels: {a: b}}\n")+"  network:", 1))
	if _, problems := Parse("c.yaml", file); len(problems) != 1 || problems[0].Message != "has 1001 rules, which exceeds the limit of 1000" {
		t.Errorf("new cluster: got %v", problems)
	}
	if _, problems := ParseSpec("c.yaml", file, Beside{}); Err(problems) != nil {
		t.Errorf("stored spec: %v", Err(problems))
	}
}

func TestIncludedFilesAreLimitedInTotal(t *testing.T) {
	reads := 0
	read := func(string) ([]byte, error) {
		reads++
		return []byte("{apiVersion: v1, kind: A, metadata: {name: a}}\n#" + strings.Repeat("x", MaxBytes/2)), nil
	}
	_, problems := ParseBeside("c.yaml", []byte(good+"  addons:\n"+numbered(1000, "    - {name: a#, file: a.yaml}\n")), Beside{Read: read})
	if reads != 4 || len(problems) != 1 || problems[0].Path != "spec.addons[3].file" {
		t.Errorf("%d files were read, and the problems are %v", reads, problems)
	}
}

func TestSyntaxErrorIsLocatedInALargeFile(t *testing.T) {
	file := good + "  addons:\n" + numbered(8000, "    - name: a#\n") + "   b: c\n" + numbered(8000, "    - name: a#\n")
	if _, problems := Parse("c.yaml", []byte(file)); len(problems) != 1 || problems[0].Line != 8022 {
		t.Errorf("got %v", problems)
	}
}

func TestChangedMirrorIsOneError(t *testing.T) {
	withMirror := func(url string) []byte { return []byte(good + "  artifacts: {mirrors: [" + url + "]}\n") }
	c, _ := ParseUnlocked("c.yaml", withMirror("http://10.0.0.5/a"), Beside{})
	var lock Lock
	for _, a := range c.Spec.Wanted() {
		digest := Digest{strings.Repeat("a", 64), 1}
		lock.Artifacts = append(lock.Artifacts, Pin{a.Name, a.Version, a.URLs, digest, digest})
	}
	_, problems := ParseBeside("c.yaml", withMirror("http://10.0.0.6/b"), Beside{Lock: &lock})
	if len(problems) != 1 || !strings.HasSuffix(problems[0].Message, "; 6 more artifacts are out of date") {
		t.Errorf("got %v", problems)
	}
}
