package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// secretFiles name the files of what goes into user-data and not into the cluster
// file; an empty name is the default.
type secretFiles struct{ secret, token, identity string }

// read gives a cluster its secrets.
func (f secretFiles) read(ctx context.Context, s cli.Streams, file string, c *cluster.Cluster) (err error) {
	beside := func(name, suffix string) string {
		if name != "" {
			return name
		}
		return filepath.Join(filepath.Dir(file), c.Metadata.Name+suffix)
	}
	if from := c.Spec.SecretFrom; f.secret == "" && !from.IsZero() {
		c.Secret, err = f.fetch(ctx, s, filepath.Dir(file), from)
	} else {
		c.Secret, err = f.readSecret(beside(f.secret, ".secret"), "copy the file that userdata init created to this path, or specify it with --secret", cluster.ParseSecret)
	}
	if err != nil {
		return err
	}
	switch wanted := len(c.Spec.PacketAPIs()) > 0; {
	case wanted:
		c.APIToken, err = f.readSecret(beside(f.token, ".api-token"), "write a read-only API token to this file, or specify another file with --api-token", cluster.ParseToken)
		return err
	case f.token != "":
		return cli.Exit(cli.Usage, fmt.Errorf("--api-token: %s does not use packetAPI discovery, so no token is needed", file))
	}
	return nil
}

// fetch gets the secret where spec.secretFrom says.
func (f secretFiles) fetch(ctx context.Context, s cli.Streams, dir string, from cluster.SecretSource) (cluster.Secret, error) {
	switch {
	case from.File != "":
		path := from.File
		if !filepath.IsAbs(path) {
			path = filepath.Join(dir, path)
		}
		return f.readSecret(path, "check the path in spec.secretFrom.file", cluster.ParseSecret)
	case from.Env != "":
		value := os.Getenv(from.Env)
		if value == "" {
			return "", cli.Exit(cli.Data, fmt.Errorf("environment variable %s (spec.secretFrom.env) is not set; set it from your secret store", from.Env))
		}
		name := "environment variable " + from.Env
		data, err := input.Read(name, strings.NewReader(value), input.MaxKey)
		if err != nil {
			return "", err
		}
		return parsed(name, data, cluster.ParseSecret)
	}
	data, err := ask(ctx, s, from.Exec)
	if err != nil {
		return "", fmt.Errorf("fetching the secret (spec.secretFrom.exec): %w", err)
	}
	return parsed(from.Exec[0], data, cluster.ParseSecret)
}

// A store that asks a person for a PIN needs a minute.
const askTimeout = 2 * time.Minute

// secretOutput collects a command's output, and stops the command if there is too much.
type secretOutput struct {
	data []byte
	stop context.CancelCauseFunc
}

func (o *secretOutput) Write(p []byte) (int, error) {
	if len(o.data)+len(p) > input.MaxKey {
		err := fmt.Errorf("the output %w of %s; the command must print only the secret", input.ErrTooLarge, input.FormatSize(input.MaxKey))
		o.stop(err)
		return 0, err
	}
	o.data = append(o.data, p...)
	return len(p), nil
}

// ask runs a command of the operator's secret store. What it prints is the secret,
// so nothing of it is shown; what it says on stderr is for the operator.
func ask(ctx context.Context, s cli.Streams, argv []string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, askTimeout, fmt.Errorf("timed out after %s", askTimeout))
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	out := secretOutput{stop: stop}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, &out, os.Stderr // the terminal itself, for its prompts
	cmd.WaitDelay = time.Second                                   // an agent that the store left running holds its output open
	err := cmd.Run()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil // the store itself has ended well
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%s: %w", argv[0], context.Cause(ctx))
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w", argv[0], err)
	}
	return out.data, nil
}

// readSecret reads a file with a secret, which others must not be able to read
// unless it is encrypted. make says how the file comes to be.
func (f secretFiles) readSecret(path, make string, parse func([]byte) (cluster.Secret, error)) (cluster.Secret, error) {
	data, err := input.ReadFile(path, input.MaxKey)
	if errors.Is(err, fs.ErrNotExist) {
		return "", cli.Exit(cli.Data, fmt.Errorf("the secret file %s does not exist; %s", path, make))
	} else if err != nil {
		return "", err
	}
	if _, encrypted := input.CutExtension(path, ".age"); encrypted {
		if data, err = f.decrypt(path, data); err != nil {
			return "", cli.Exit(cli.Data, fmt.Errorf("%s: %w", path, err))
		}
	} else if err := private(path); err != nil {
		return "", err
	}
	return parsed(path, data, parse)
}

// private refuses a file that others can read: who else has it could not be told
// afterwards.
func private(path string) error {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() || os.PathSeparator != '/' {
		return err // a pipe is nobody else's; Windows has no such modes
	}
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return cli.Exit(cli.Data, fmt.Errorf("the secret %s is readable by other users (mode %04o): run chmod 600 %s; if this machine is shared, also replace the secret with userdata rotate", path, mode, path))
	}
	return nil
}

// maxAgeAttempts bounds the key exchanges: age tries every identity on every recipient.
const maxAgeAttempts = 5000

// decrypt opens a file of age with the identities in --identity.
func (f secretFiles) decrypt(path string, data []byte) ([]byte, error) {
	if f.identity == "" {
		return nil, fmt.Errorf("the file is encrypted with age: specify your age identity with --identity FILE")
	}
	if err := private(f.identity); err != nil {
		return nil, err
	}
	keys, err := input.ReadFile(f.identity, input.MaxKey)
	if err != nil {
		return nil, err
	}
	identities, err := age.ParseIdentities(bytes.NewReader(input.TrimLines(cluster.Text(keys))))
	if err != nil {
		return nil, fmt.Errorf("reading the age identity %s: %w; expected AGE-SECRET-KEY-1…, as generated by age-keygen", f.identity, err)
	}
	if text := input.TrimLines(cluster.Text(data)); bytes.HasPrefix(text, []byte(armor.Header)) {
		if data, err = io.ReadAll(armor.NewReader(bytes.NewReader(text))); err != nil {
			return nil, err
		}
	}
	if recipients := bytes.Count(data, []byte("\n-> ")); recipients*len(identities) > maxAgeAttempts {
		return nil, fmt.Errorf("trying %d identities on %d recipients %w of %d attempts; keep only the matching identity in %s", len(identities), recipients, input.ErrTooLarge, maxAgeAttempts, f.identity)
	}
	plain, err := age.Decrypt(bytes.NewReader(data), identities...)
	if err != nil {
		return nil, fmt.Errorf("decrypting with %s: %w", f.identity, err)
	}
	return io.ReadAll(plain)
}

func parsed(where string, data []byte, parse func([]byte) (cluster.Secret, error)) (cluster.Secret, error) {
	secret, err := parse(data)
	if err != nil {
		return "", cli.Exit(cli.Data, fmt.Errorf("%s: %w", where, err))
	}
	return secret, nil
}

// warnOfReaders says once what reading user-data allows (docs/threat-model.md).
func warnOfReaders(w io.Writer, c cluster.Cluster) {
	if c.Spec.Servers.Enrol.By == cluster.EnrolKnown {
		fmt.Fprintf(w, "note: anyone who can read this user-data can impersonate a server of %s while the cluster forms, and join in place of a missing founding server for 24 hours. Until then, protect the user-data like admin.conf\n", c.Metadata.Name)
		return
	}
	fmt.Fprintf(w, "note: anyone who can read this user-data can impersonate a server of %s: they can vote while the cluster forms and join it later, even as a control plane if one is missing. Protect the user-data like admin.conf\n", c.Metadata.Name)
}
