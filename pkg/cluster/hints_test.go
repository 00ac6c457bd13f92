package cluster

import (
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// maxSteps bounds the length of a chain of hints.
const maxSteps = 40

// A follower checks the properties of hints: every alternative of every hint removes its problem,
// and every chain of hints ends without returning to an earlier file.
type follower struct {
	t       rapid.TB
	parse   func(file string) []Problem
	parsed  map[string][]Problem
	settled map[string]bool // every chain from these files ends
}

func newFollower(t rapid.TB, parse func(string) []Problem) *follower {
	return &follower{t, parse, map[string][]Problem{}, map[string]bool{}}
}

func (f *follower) problems(file string) []Problem {
	if _, ok := f.parsed[file]; !ok {
		f.parsed[file] = f.parse(file)
	}
	return f.parsed[file]
}

// follow tries the hints of all problems in the first file of a chain, and then those of each first error.
func (f *follower) follow(file string, chain ...string) {
	if f.settled[file] {
		return
	}
	problems := f.problems(file)
	f.checkPaths(problems)
	// A key that is given twice comes first: correcting one copy would reveal the other.
	tried := slices.DeleteFunc(slices.Clone(problems), func(p Problem) bool {
		return slices.ContainsFunc(problems, func(q Problem) bool {
			return q != p && q.Path == p.Path && isDuplicateKey(q) && !isDuplicateKey(p)
		})
	})
	if errs := errorsOf(tried); len(chain) > 0 {
		tried = errs[:min(len(errs), 1)]
	}
	for _, p := range tried {
		remedies := remediesOf(p)
		if len(remedies) == 0 && p.Severity == SeverityError { // a warning may only give advice
			remedies = f.knownToUser(p)
		}
		for _, r := range remedies {
			step := fmt.Sprintf("%s\n    followed: %s", p, r.text)
			next, err := r.apply(file)
			switch trail := strings.Join(append(everyOther(chain), step), "\n  "); {
			case err != nil:
				f.t.Errorf("the hint cannot be followed: %v\n  %s", err, trail)
			case occurrences(f.problems(next), p) >= occurrences(problems, p) && len(f.problems(next)) >= len(problems):
				f.t.Errorf("the problem remains:\n  %s", trail)
			case slices.Contains(chain, next) || len(chain) > 2*maxSteps:
				f.t.Errorf("the hints lead in a circle:\n  %s", trail)
			default:
				f.follow(next, append(slices.Clone(chain), file, step)...)
			}
		}
	}
	f.settled[file] = true
}

func isDuplicateKey(p Problem) bool { return strings.HasPrefix(p.Message, "duplicate key") }

// everyOther returns the steps of a chain, in which files and steps alternate.
func everyOther(chain []string) (steps []string) {
	for pair := range slices.Chunk(chain, 2) {
		steps = append(steps, pair[1])
	}
	return steps
}

func errorsOf(problems []Problem) []Problem {
	return slices.DeleteFunc(slices.Clone(problems), func(p Problem) bool { return p.Severity != SeverityError })
}

var positions = regexp.MustCompile(`\[\d+\]|line \d+`)

// occurrences ignores positions, which an edit may shift.
func occurrences(problems []Problem, p Problem) (n int) {
	identity := func(p Problem) string { return positions.ReplaceAllString(p.Path+" "+p.Message, "#") }
	for _, q := range problems {
		if q.Severity == p.Severity && identity(q) == identity(p) {
			n++
		}
	}
	return n
}

func (f *follower) checkPaths(problems []Problem) {
	for _, p := range problems {
		for _, path := range namedPath.FindAllString(p.Hint, -1) {
			if !isKeyPath(path) && !isKeyPath("spec."+path) && !strings.HasPrefix(path, "kubernetes.io") {
				f.t.Errorf("the hint names %s, which is not a key: %s", path, p)
			}
		}
	}
}

// notEdits are the kinds of hints that do not spell out an edit of the file. The test follows
// those for which userValues has what the user would know.
var notEdits = regexp.MustCompile(strings.Join([]string{
	// A value that only the user, a command or another file has.
	`^use the [\w -]+'s own |^add the server's own|^use the project's ID|^use addresses that do not overlap`,
	"^(compute it|generate one) with `|`bootstrap status -o json`|`userdata inviter`|age-keygen|\\.pub file|^paste the|cert-authority",
	// A command, or another input than an operator's cluster file.
	"`userdata (lock|render|init NAME|show)\\b|^render the user-data again",
	// The contents of included files and manifests.
	`^use url and sha256|^use a path relative|^user-data has a size limit|^write only the password|CERTIFICATE blocks|openssl x509|^copy each certificate`,
	`^render templates|^give every object|^add Kubernetes objects|^add the toleration|^list each key`,
	// Text that is not YAML, or not the YAML that was meant. followTextHints follows these.
	"^save (it|the file) as|^check (the|brackets)|^delete the character|^close the|^indent with|must be quoted$|^replace it with|^remove (this `---`|the lines with)|^repeat the value|^use the form",
	// A file that is too large.
	`^shorten the|^keep only the|^split the servers|servers (per rule, )?by tag|^use CIDRs instead`,
}, "|"))

// userValues are values by the end of their path. A # stands for a number that is new for each path.
var userValues = [][2]string{
	{`\.id$|electors|hardware`, "HEX32"}, {`agent\.sha256$`, "{amd64: HEX64}"}, {`sha256`, "HEX64"}, {`join\.ca$`, "sha256:HEX64"},
	{`inviters`, "XhwvM84R6wFgWn8U2RQfwKwGoPTDC/JQQ6H6rx0419U="}, {`recipients\[`, ownRecipient}, {`authorizedKeys`, ownSSHKey},
	{`\.project$`, "93125c2a"}, {`\.mac$`, `"52:54:00:00:01:#"`}, {`match\.hostname$`, "server#"},
	{`addresses\[\d+\]\.address$`, "10.77.#.1/24"}, {`\.static\[\d+\]$|match\.address$|peerIPs\[\d+\]$`, "10.78.0.#"},
	{`kubernetes\.endpoint$`, "api.corp.net:6443"}, {`(https?|url|webhook|endpoint|issuer|(urls|mirrors)\[\d+\])$`, "https://host#.corp.net"},
}

func (f *follower) knownToUser(p Problem) []remedy {
	if p.Hint != "" && !notEdits.MatchString(p.Hint) || p.Hint == "" && !strings.Contains(p.Message, "not shown") {
		f.t.Errorf("the hint is not an edit that a user can make: %s", p)
	}
	for _, known := range userValues {
		if regexp.MustCompile(known[0]).MatchString(p.Path) && !strings.Contains(p.Hint, "`userdata lock`") {
			hash := sha256.Sum256([]byte(p.Path))
			text := strings.NewReplacer("HEX32", fmt.Sprintf("%x", hash[:16]), "HEX64", fmt.Sprintf("%x", hash), "#", fmt.Sprint(10+hash[0]%90)).Replace(known[1])
			value, _ := literal(text)
			return []remedy{{"the user's " + text, []change{replaceValue(p, value)}}}
		}
	}
	return nil
}

// parseAndFollow is Parse for the tables of other tests, whose files are part of the corpus.
func parseAndFollow(t *testing.T, data []byte) (Cluster, []Problem) {
	t.Helper()
	return parseBesideAndFollow(t, data, Beside{})
}

func parseBesideAndFollow(t *testing.T, data []byte, beside Beside) (Cluster, []Problem) {
	t.Helper()
	c, problems := ParseBeside("c.yaml", data, beside)
	if !slices.ContainsFunc(errorsOf(problems), func(p Problem) bool { return p.Path == "" }) {
		newFollower(t, func(file string) []Problem {
			_, problems := ParseBeside("c.yaml", []byte(file), beside)
			return problems
		}).follow(string(data))
	}
	return c, problems
}

// check is `userdata check` after `userdata lock`, with the files of besideFiles.
func check(file string) []Problem {
	beside := Beside{Read: readBeside}
	c, problems := ParseBeside("c.yaml", []byte(file), beside)
	if !slices.ContainsFunc(errorsOf(problems), func(p Problem) bool { return strings.HasPrefix(p.Hint, "run `userdata lock`") }) {
		return problems
	}
	beside.Lock = &Lock{}
	for _, a := range c.Spec.Wanted() {
		beside.Lock.Artifacts = append(beside.Lock.Artifacts, Pin{Name: a.Name, Version: a.Version, URLs: a.URLs, AMD64: Digest{sum, 42}, ARM64: Digest{sum, 42}})
	}
	_, problems = ParseBeside("c.yaml", []byte(file), beside)
	return problems
}

// TestEveryErrorHasAHintThatWorks fails for an error in the source that no file here causes.
// Add a line to testdata/mistakes.txt for it.
func TestEveryErrorHasAHintThatWorks(t *testing.T) {
	reached := map[string]bool{}
	onProblem = func(p Problem) {
		callers := make([]uintptr, 6)
		for frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers)]); p.Severity == SeverityError; {
			frame, more := frames.Next()
			if reached[fmt.Sprintf("%s:%d", filepath.Base(frame.File), frame.Line)] = true; !more {
				break
			}
		}
	}
	defer func() { onProblem = nil }()

	f := newFollower(t, check)
	for _, row := range problemRows() {
		if file := strings.Replace(row.file, row.old, row.new, 1); row.name != "second document" {
			f.follow(file)
		}
	}
	for _, m := range mistakes(t) {
		errs := errorsOf(f.problems(m.file))
		if len(errs) == 0 || !strings.HasPrefix(errs[0].Hint, m.hint) {
			t.Errorf("%s\ngot %v, want an error with the hint %q", m.line, errs, m.hint)
		}
		f.follow(m.file)
	}
	followOtherInputs(t)

	for _, site := range errorSites(t) {
		if !reached[site] {
			t.Errorf("%s: no file in the corpus causes this error", site)
		}
	}
}

// errorSites returns FILE:LINE for each call that reports an error.
func errorSites(t *testing.T) (sites []string) {
	reporters := []string{"errorf", "failf", "missing", "refuse", "add", "report", "fail", "limit", "only"}
	names, _ := filepath.Glob("*.go")
	files := token.NewFileSet()
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) < 2 {
				return true
			}
			callee, _ := call.Fun.(*ast.Ident)
			if method, ok := call.Fun.(*ast.SelectorExpr); ok {
				callee = method.Sel
			}
			if callee == nil || !slices.Contains(reporters, callee.Name) || callee.Name == "add" && fmt.Sprint(call.Args[0]) != "SeverityError" {
				return true
			}
			// Without a hint, it is an internal error or one that is only counted.
			hint := call.Args[map[string]int{"add": 2, "refuse": 1}[callee.Name]+1]
			_, forwarded := hint.(*ast.SelectorExpr) // the hint of another problem
			if text, ok := hint.(*ast.BasicLit); !forwarded && (!ok || text.Value != `""`) {
				sites = append(sites, fmt.Sprintf("%s:%d", name, files.Position(call.Lparen).Line))
			}
			return true
		})
	}
	if len(sites) < 200 {
		t.Fatalf("found only %d calls that report an error", len(sites))
	}
	return sites
}

// TestHintsForMutatedFiles makes the mistakes that people make, in files that use most keys.
func TestHintsForMutatedFiles(t *testing.T) {
	files := validFiles(t)
	rapid.Check(t, func(t *rapid.T) {
		f := newFollower(t, check)
		for range 25 {
			file := rapid.SampledFrom(files).Draw(t, "file")
			for range rapid.IntRange(1, 2).Draw(t, "mistakes") {
				file = mutate(t, file)
			}
			if !slices.ContainsFunc(f.problems(file), func(p Problem) bool { return p.Path == "" }) {
				f.follow(file)
			}
		}
	})
}

func TestDuplicateNamesTheElementAsWritten(t *testing.T) {
	problems := check(edited(t, `K.certSANs: ["a.net,b.net", c.net, c.net]`))
	if want := `certSANs[2]: "c.net" is listed twice, first as element 1 `; !strings.Contains(fmt.Sprint(problems), want) {
		t.Errorf("got %v, want %s", problems, want)
	}
}

func TestHintsRepeatNoSecret(t *testing.T) {
	for _, line := range []string{
		`proxy.https: "proxy://u:SESAME@proxy.corp.net:3128/a"`, `proxy.https: "http://u:SESAME/a#@proxy.corp.net"`, `proxy.https: ["http://u:SESAME@a.net"]`,
		`report.webhook: hooks.corp.net/SESAME`, `agent.urls: ["https://u:SESAME@a.net/b?SESAME"]`, `addons: [{name: a, url: "https://a.net/b?SESAME"}]`,
		`registries: [{name: "u:SESAME@a.net", mirrors: ["https://u:SESAME@b.net"], username: "u:SESAME", password: a}]`,
		`registries: [{name: a.net, username: u, password: [SESAME]}]`, `registries: [{name: a.net, username: ["u:SESAME"]}]`, `join.invitation: [SESAME]`,
	} {
		problems := check(edited(t, line))
		if Err(problems) == nil || slices.ContainsFunc(problems, func(p Problem) bool { return strings.Contains(strings.ToUpper(p.Hint), "SESAME") }) {
			t.Errorf("%s: %v", line, problems)
		}
	}
}
