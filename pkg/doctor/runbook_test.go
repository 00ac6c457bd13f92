package doctor

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/host"
)

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// allCodes returns the names of all checks, the kinds of the diagnosis, and the more specific codes.
func allCodes(t *testing.T) map[string]bool {
	codes := map[string]bool{}
	for _, c := range checks {
		codes[c.name] = true
	}
	h := host.Host{Root: t.TempDir(), Free: host.Free}
	for _, c := range h.Look() {
		codes[c.Name] = true
	}
	constant := regexp.MustCompile(`(?:member\.Code|Kind) += "([^"]+)"`)
	for _, pattern := range []string{"*.go", "../diagnosis/*.go", "../bootstrap/internal/systempods/*.go", "../machine/internal/causes/*.go"} {
		files, _ := filepath.Glob(pattern)
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			for _, m := range constant.FindAllStringSubmatch(readFile(t, file), -1) {
				codes[m[1]] = true
			}
		}
	}
	return codes
}

// The reverse direction keeps codes stable: renaming one leaves its entry behind.
func TestRunbookHasEveryCode(t *testing.T) {
	page, codes := readFile(t, "../../docs/runbook.md"), allCodes(t)
	for code := range codes {
		heading := regexp.MustCompile(`(?im)^#+ ` + strings.ReplaceAll(code, "-", " ") + `$`)
		if n := strings.Count(page, `<a id="`+code+`"></a>`) + len(heading.FindAllString(page, -1)); n != 1 {
			t.Errorf("docs/runbook.md has %d anchors for code %q, want 1", n, code)
		}
	}
	for _, m := range regexp.MustCompile(`<a id="([^"]+)">`).FindAllStringSubmatch(page, -1) {
		if !codes[m[1]] {
			t.Errorf("docs/runbook.md lists unknown code %q", m[1])
		}
	}
}
