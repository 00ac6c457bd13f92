package iso

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Sizes around the sector boundary.
var files = map[string][]byte{
	"user-data": bytes.Repeat([]byte("u"), sector+1), "meta-data": bytes.Repeat([]byte("m"), sector), "vendor-data": {},
	"network-config": []byte("n"), "bootstrap_linux_amd64": bytes.Repeat([]byte("\x00\xff\x7f"), 1<<20),
}

func image(t *testing.T) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := Write(&b, "CIDATA", files); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestOtherReaders(t *testing.T) {
	for tool, args := range map[string]string{
		"blkid":   "-p -o export seed.iso",
		"xorriso": "-abort_on WARNING -osirrox on -indev seed.iso -extract / .",
		"bsdtar":  "-xf seed.iso",
	} {
		t.Run(tool, func(t *testing.T) {
			if _, err := exec.LookPath(tool); err != nil {
				t.Skip(tool, "is not installed")
			}
			cmd := exec.Command(tool, strings.Fields(args)...)
			cmd.Dir = t.TempDir()
			defer os.Chmod(cmd.Dir, 0o700) // extraction makes it read-only
			if err := os.WriteFile(filepath.Join(cmd.Dir, "seed.iso"), image(t), 0o600); err != nil {
				t.Fatal(err)
			}
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			if tool == "blkid" {
				if !bytes.Contains(out, []byte("LABEL=CIDATA\n")) || !bytes.Contains(out, []byte("TYPE=iso9660\n")) {
					t.Errorf("cloud-init would not find this disk:\n%s", out)
				}
				return
			}
			for name, want := range files {
				if got, err := os.ReadFile(filepath.Join(cmd.Dir, name)); err != nil || !bytes.Equal(got, want) {
					t.Errorf("%s: got %d bytes, %v; want %d", name, len(got), err, len(want))
				}
			}
		})
	}
}

func TestOpen(t *testing.T) {
	data := image(t)
	for name, want := range files {
		r, err := Open(bytes.NewReader(data), name)
		if err != nil {
			t.Fatal(name, err)
		}
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %d bytes, %v; want %d", name, len(got), err, len(want))
		}
	}
	for name, input := range map[string][]byte{"user": data, "user-data": data[:20*sector], "meta-data": make([]byte, len(data))} {
		if _, err := Open(bytes.NewReader(input), name); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s in %d bytes: got %v", name, len(input), err)
		}
	}
}
