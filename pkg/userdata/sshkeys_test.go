package userdata

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	ignition "github.com/coreos/ignition/v2/config/v3_4"
	"gopkg.in/yaml.v3"

	"github.com/mustermetal/muster/pkg/layout"
)

// awkwardKey has everything that a shell, YAML, JSON or an installer could misread.
const awkwardKey = `command="echo 'a\b' $HOME" ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIDtqJ7zOtqQtYqOo0CpvDXNlMhV3HeJDpjrASKGLWdop José 🔑: #1 image_url=x`

func contentsWithKey(t *testing.T) Contents {
	t.Helper()
	c, err := NewContents(load(t, fmt.Sprintf("%s  ssh: {authorizedKeys: [%q]}\n", clusterFile, awkwardKey+"\n")), layout.Local)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// renderASCII renders contents, and checks the guarantees of every format.
func renderASCII(t *testing.T, c Contents, f Format) []byte {
	t.Helper()
	data, err := c.Render(Options{Format: f})
	if err != nil {
		t.Fatal(err)
	}
	if text := string(data); strings.ContainsFunc(text, func(r rune) bool { return r > '~' }) || strings.Contains(text, "image_url=") {
		t.Errorf("%s is not ASCII, or has an installer keyword:\n%s", f, text)
	}
	if _, err := Parse(data); err != nil {
		t.Errorf("%s: %v", f, err)
	}
	return data
}

func TestKeysInEveryFormat(t *testing.T) {
	c := contentsWithKey(t)
	unpacked, err := unpackMIME(string(renderASCII(t, c, MIME)))
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{string(renderASCII(t, c, CloudConfig)), unpacked} {
		var doc struct {
			Keys []string `yaml:"ssh_authorized_keys"`
		}
		if err := yaml.Unmarshal([]byte(text), &doc); err != nil || !slices.Equal(doc.Keys, []string{awkwardKey}) {
			t.Errorf("cloud-config has %q, %v", doc.Keys, err)
		}
	}
	config, report, err := ignition.Parse(renderASCII(t, c, Ignition))
	if users := config.Passwd.Users; err != nil || len(users) != 1 || users[0].Name != "core" || users[0].SSHAuthorizedKeys[0] != awkwardKey {
		t.Errorf("ignition has %v, %v, %v", users, err, report)
	}
	script := string(renderASCII(t, c, Script))
	if installer, _, err := readScript(script, keyInstallerPath); err != nil || installer != c.keyInstaller().Content || !strings.Contains(script, "\nsh "+keyInstallerPath+" ||") {
		t.Errorf("the script does not run the installer: %v\n%s", err, script)
	}
	for _, want := range []Node{{File: c.keyInstaller()}, {File{Path: layout.UnitDir + "/multi-user.target.wants/" + keyUnitName}, unitPath(keyUnitName)}} {
		if !slices.Contains(c.Tree(), want) {
			t.Errorf("the tree lacks %s", want.Path)
		}
	}
}

func TestKeyInstaller(t *testing.T) {
	if _, err := exec.LookPath("setpriv"); err != nil || os.Getuid() != 0 {
		t.Skip("requires root and setpriv")
	}
	const system = "root:x:0:0::DIR/root:/bin/sh\nnobody:x:65534:65534::DIR:/bin/sh\nservice:x:1001:1001::DIR:/usr/sbin/nologin\n"
	for _, row := range []struct{ name, passwd, home, before, want, stat string }{
		{"default user", system + "debian:x:1000:1000::DIR/debian:/bin/bash\n", "debian", "", awkwardKey + "\n", "1000 600"},
		{"provider key without a newline", system, "root", "provider", "provider\n" + awkwardKey + "\n", "0 600"},
		{"key is already there", system, "root", awkwardKey + "\n", awkwardKey + "\n", "0 600"},
	} {
		t.Run(row.name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			dir := t.TempDir()
			must(os.Chmod(filepath.Dir(dir), 0o755))
			must(os.MkdirAll(dir+"/root/.ssh", 0o700))
			must(os.Mkdir(dir+"/debian", 0o700))
			must(os.Chown(dir+"/debian", 1000, 1000))
			must(os.WriteFile(dir+"/passwd", []byte(strings.ReplaceAll(row.passwd, "DIR", dir)), 0o600))
			keys := filepath.Join(dir, row.home, ".ssh/authorized_keys")
			if row.before != "" {
				must(os.WriteFile(keys, []byte(row.before), 0o600))
			}
			script := strings.NewReplacer("</etc/passwd", "<"+dir+"/passwd", "home=/root", "home="+dir+"/root").Replace(contentsWithKey(t).keyInstaller().Content)
			if strings.Count(script, dir) != 2 {
				t.Fatal("the script would use this machine's accounts")
			}
			must(os.WriteFile(dir+"/install", []byte(script), 0o600))
			out, err := exec.Command("sh", "-ec", `sh "$1"; ! test -e "$1" && stat -c '%u %a' "$2" && cat "$2"`, "sh", dir+"/install", keys).CombinedOutput()
			if want := row.stat + "\n" + row.want; err != nil || string(out) != want {
				t.Errorf("got %q, %v; want %q", out, err, want)
			}
		})
	}
}

func TestIgnitionWritesDropInsAsFiles(t *testing.T) {
	dropIn := unitPath("muster-fetch.service.d/proxy.conf")
	data, err := Contents{Files: []File{{dropIn, 0o644, "[Service]\n"}}}.Render(Options{Format: Ignition})
	var doc ignitionConfig
	if err != nil || json.Unmarshal(data, &doc) != nil || len(doc.Systemd.Units) != 0 || doc.Storage.Files[0].Path != dropIn {
		t.Errorf("got %s, %v", data, err)
	}
}

func TestDuplicateKeysAreSkipped(t *testing.T) {
	c, err := NewContents(load(t, fmt.Sprintf("%s  ssh: {authorizedKeys: [%q, %q]}\n", clusterFile, awkwardKey, awkwardKey+"\n")), layout.Local)
	if err != nil {
		t.Fatal(err)
	}
	if _, report, err := ignition.Parse(renderASCII(t, c, Ignition)); err != nil || len(c.AuthorizedKeys) != 1 {
		t.Errorf("%d keys: %v, %v", len(c.AuthorizedKeys), err, report)
	}
}
