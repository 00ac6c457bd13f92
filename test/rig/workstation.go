package rig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/mustermetal/muster/test/rig/machine"
)

// Login is the image's default user. cloud-init gives it the keys in spec.ssh, and sudo.
const Login = "debian"

// PublicKey is the file, relative to the rig's directory, with the key for spec.ssh.authorizedKeys.
const PublicKey = "home/.ssh/id_ed25519.pub"

// Workstation is an operator's machine behind the routers. It has userdata, kubectl and ssh, and
// its own home directory, so it never uses the SSH keys or the kubeconfig of this machine's user.
type Workstation struct{ dir string }

// Workstation returns the workstation that AddWorkstation created.
func (r *Rig) Workstation() Workstation { return Workstation{r.dir} }

// Home returns a path below the workstation's home directory.
func (w Workstation) Home(path string) string { return filepath.Join(w.dir, "home", path) }

// Command runs a program on the workstation, in the directory of the cluster file.
func (w Workstation) Command(ctx context.Context, argv ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "sh", append([]string{w.Home("enter")}, argv...)...)
}

// Exec runs a program on the workstation and returns its standard output.
func (w Workstation) Exec(ctx context.Context, argv ...string) (string, error) {
	return machine.Capture(ctx, w.Command(ctx, argv...), argv)
}

// AddWorkstation creates the workstation in the namespace of BehindRouter, with the given
// userdata binary and a new SSH key.
func (r *Rig) AddWorkstation(ctx context.Context, userdata string) (Workstation, error) {
	w := r.Workstation()
	if r.Network() == Routed { // the LAN always has this client
		if _, err := r.AddOutsideClient(ctx); err != nil {
			return w, err
		}
	}
	userdata, userdataErr := filepath.Abs(userdata)
	ssh, sshErr := exec.LookPath("ssh")
	kubectl, kubectlErr := r.kubectl()
	if err := errors.Join(userdataErr, sshErr, kubectlErr); err != nil {
		return w, fmt.Errorf("adding the workstation: %w", err)
	}
	key := filepath.Join(r.dir, strings.TrimSuffix(PublicKey, ".pub"))
	config := fmt.Sprintf("User %s\nIdentityFile %q\nUserKnownHostsFile %q\nStrictHostKeyChecking accept-new\n", Login, key, w.Home(".ssh/known_hosts"))
	enter := machine.InNetns(r.BehindRouter().netns, "env", "-i", "-C", r.dir, "HOME="+w.Home(""), "PATH="+w.Home("bin")+":/usr/bin:/bin", "LANG=C.UTF-8")
	err := errors.Join(
		machine.WriteFile(w.Home(".ssh/config"), []byte(config), 0o600),
		machine.WriteFile(w.Home(".bashrc"), []byte("PS1='workstation$ '\n"), 0o644),
		machine.WriteFile(w.Home("enter"), []byte("exec "+shellWords(enter...)+` TERM="$TERM" "$@"`+"\n"), 0o644),
		// ssh ignores $HOME.
		machine.WriteFile(w.Home("bin/ssh"), []byte("#!/bin/sh\nexec "+shellWords(ssh, "-F", w.Home(".ssh/config"))+` "$@"`+"\n"), 0o755),
		os.Symlink(userdata, w.Home("bin/userdata")),
		os.Symlink(kubectl, w.Home("bin/kubectl")),
	)
	if err != nil {
		return w, fmt.Errorf("adding the workstation: %w", err)
	}
	_, err = machine.Output(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "workstation", "-f", key)
	return w, err
}

func shellWords(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return strings.Join(quoted, " ")
}
