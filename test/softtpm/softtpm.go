// Package softtpm runs a software TPM 2.0, swtpm, for a test.
package softtpm

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// Start returns the socket of a new TPM, which runs until the test ends.
func Start(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "tpm") //nolint:usetesting // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(dir, "socket")
	cmd := exec.CommandContext(t.Context(), "swtpm", "socket", "--tpm2", "--tpmstate", "dir="+dir, "--server", "type=unixio,path="+socket, "--flags", "not-need-init,startup-clear")
	t.Cleanup(func() {
		_ = cmd.Wait() // it was killed
		_ = os.RemoveAll(dir)
	})
	if err := cmd.Start(); err != nil {
		t.Fatalf("%v; test/need.sh test installs it", err)
	}
	for deadline := time.After(30 * time.Second); ; {
		c, err := net.Dial("unix", socket)
		if err == nil {
			_ = c.Close()
			return socket
		}
		select {
		case <-deadline:
			t.Fatalf("swtpm does not listen: %v", err)
		case <-time.After(10 * time.Millisecond):
		}
	}
}
