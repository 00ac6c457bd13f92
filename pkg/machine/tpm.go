package machine

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/mustermetal/muster/pkg/agent"
	"github.com/mustermetal/muster/pkg/durable"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/systemd"
	"github.com/mustermetal/muster/pkg/tpm"
)

// Files below layout.TPM.
const tpmRequest, tpmReply = "request.json", "reply.json"

// tpmUnit implements bootstrap.TPM by the unit that may open the device.
type tpmUnit struct {
	tpm.Challenger
	units *systemd.Manager
	mu    sync.Mutex
}

func (u *tpmUnit) Endorsement(ctx context.Context) (*agent.Endorsement, error) {
	reply, err := u.ask(ctx, tpm.Request{})
	return reply.Endorsement, err
}

func (u *tpmUnit) Answer(ctx context.Context, challenge []byte, key string) ([]byte, error) {
	reply, err := u.ask(ctx, tpm.Request{Challenge: challenge, Key: key})
	return reply.Answer, err
}

func (u *tpmUnit) ask(ctx context.Context, r tpm.Request) (reply tpm.Reply, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if err := errors.Join(os.RemoveAll(layout.TPM), os.Mkdir(layout.TPM, 0o700), writeJSON(filepath.Join(layout.TPM, tpmRequest), r)); err != nil {
		return reply, err
	}
	if err := runUnit(ctx, u.units, layout.UnitTPM); err != nil {
		return reply, err
	}
	return reply, readJSON(filepath.Join(layout.TPM, tpmReply), &reply)
}

// AnswerAgent is the work of muster-tpm.service. A server without a TPM is no failure.
func AnswerAgent(device, dir string) error {
	var r tpm.Request
	if err := readJSON(filepath.Join(dir, tpmRequest), &r); err != nil {
		return err
	}
	reply, err := tpm.Ask(device, r)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return writeJSON(filepath.Join(dir, tpmReply), reply)
}

func readJSON(path string, into any) error {
	data, err := input.ReadState(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, into)
}

func writeJSON(path string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return durable.WriteFile(path, append(data, '\n'), 0o600)
}
