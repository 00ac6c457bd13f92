package main

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/ipc"
)

// The agent, which may be of an earlier release, receives only the canonical spelling.
func TestSpellingsSendTheSameRequest(t *testing.T) {
	t.Chdir(t.TempDir())
	const hw, identity = "4c4c454400513610804cb4c04f4a3132", "AGE-SECRET-KEY-1EXAMPLE"
	for name, content := range map[string]string{"key": identity + "\n", "pasted": "\ufeff \r\n\t" + identity + " \u00a0\r\n"} {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	socket := filepath.Join(".", "agent.sock")
	l, err := ipc.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	stopped := make(chan error)
	defer func() { cancel(); <-stopped }()
	go func() {
		stopped <- ipc.Serve(ctx, l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var request json.RawMessage
			json.NewDecoder(r.Body).Decode(&request)
			json.NewEncoder(w).Encode(actReply{Version: actVersion, Sentences: []string{r.URL.Path, string(request)}})
		}), 0)
	}()
	send := func(line string) string {
		var out, errs strings.Builder
		if code := program().Run(ctx, append(strings.Fields(line), "--socket", socket), cli.Streams{Out: &out, Err: &errs}); code != 0 {
			t.Errorf("%s: exit code %d: %s", line, code, &errs)
		}
		return out.String()
	}
	for typed, canonical := range map[string]string{
		"remove CP3":                             "remove cp3",
		"replace Cp2":                            "replace cp2",
		"approve " + strings.ToUpper(hw):         "approve " + hw,
		"approve --ca " + strings.ToUpper(hw+hw): "approve --ca sha256:" + hw + hw,
		"rotate Agent-CA":                        "rotate agent-ca",
		"leave --drain-timeout 1d -o JSON":       "leave --drain-timeout 24h -o json",
		"supersede --epoch 0 --lose-cluster W2;w1 --confirm-dead " + strings.ToUpper(hw): "supersede --epoch 0 --lose-cluster w1,w2 --confirm-dead " + hw,
		"restore --from Survivor --confirm-dead CP2;cp3 --key pasted":                    "restore --from survivor --confirm-dead cp2,cp3 --key key",
	} {
		if got, want := send(typed), send(canonical); got != want || !strings.Contains(want, "/v1/") {
			t.Errorf("%s sent %s, expected %s", typed, got, want)
		}
	}
}

func TestUUIDIsNotAHardwareID(t *testing.T) {
	const uuid = "4C4C4544-0051-3610-804C-B4C04F4A3132"
	id, err := device.HW(device.SourceAuto, device.Hardware{UUID: uuid}, "")
	if err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]int{"approve": cli.Usage, "supersede --epoch 0 --confirm-dead": cli.Permission} {
		var out, errs strings.Builder
		code := program().Run(t.Context(), append(strings.Fields(command), uuid, "--socket", filepath.Join(t.TempDir(), "none")), cli.Streams{Out: &out, Err: &errs})
		if code != want || !strings.Contains(errs.String(), "use "+id) {
			t.Errorf("%s: exit code %d: %s", command, code, &errs)
		}
	}
}

func TestRestoreRefusesOtherFilesWithAReply(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("notes", []byte("not a snapshot\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"restore", "recover"} {
		var out, errs strings.Builder
		code := program().Run(t.Context(), []string{command, "--from", "notes", "-o", "json", "--socket", "none"}, cli.Streams{Out: &out, Err: &errs})
		var reply restoreReply
		if err := json.Unmarshal([]byte(out.String()), &reply); err != nil || code != cli.Permission || reply.Version != actVersion || !strings.Contains(reply.Refusal, "age header") {
			t.Errorf("%s: exit code %d, reply %s: %s", command, code, &out, &errs)
		}
	}
}
