package remote

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/cli"
)

// ErrLost means that the connection ended before a command's exit code arrived. The command may
// have run, and may still be running.
var ErrLost = errors.New("the SSH connection was lost")

var errNotRun = errors.New("the server ended the session without running the command")

// Session is a connection to one server, with root privileges. It runs one command at a time, in a
// private directory that is removed when the connection ends.
type Session struct {
	Name string // the node name, or the host if the server has no name yet

	node        string // empty if the server has no name yet
	in          io.WriteCloser
	out, errOut *bufio.Reader
	marker      []byte
	abort, wait func()
}

// start runs ssh and waits for session.sh. said has the messages of ssh, sudo and the login shell.
func start(ctx context.Context, args []string) (s *Session, said string, err error) {
	cmd := exec.CommandContext(context.WithoutCancel(ctx), "ssh", append(args, loginCommand)...)
	in, errIn := cmd.StdinPipe()
	out, errOut := cmd.StdoutPipe()
	messages, errMessages := cmd.StderrPipe()
	if err := errors.Join(errIn, errOut, errMessages, cmd.Start()); err != nil {
		return nil, "", err
	}
	s = &Session{
		in: in, out: bufio.NewReaderSize(out, 64<<10), errOut: bufio.NewReader(messages), marker: []byte(rand.Text()),
		// A proxy command or control master can outlive ssh and keep the pipes open.
		abort: func() { _ = errors.Join(cmd.Process.Kill(), in.Close(), out.Close(), messages.Close()) },
		wait:  sync.OnceFunc(func() { _ = cmd.Wait() }), // exit codes arrive in replies
	}
	var text boundedBuffer
	script := strings.ReplaceAll(sessionScript, "\r\n", "\n") // Git on Windows may convert line endings
	if _, err := s.exchange(ctx, bytes.NewReader(encode(script, "sh", string(s.marker))), io.Discard, &text); err != nil {
		s.Close()
		// ssh exits with 255 if it fails itself, and otherwise with the login command's exit code.
		if code := cmd.ProcessState.ExitCode(); errors.Is(err, ErrLost) && code >= 0 && code != 255 {
			err = errNotRun
		}
		return nil, text.String(), err
	}
	return s, text.String(), nil
}

// Close ends the session, after giving the server a moment to remove its files.
func (s *Session) Close() {
	defer time.AfterFunc(2*time.Second, s.abort).Stop()
	_ = s.in.Close() // it may be closed already
	s.wait()
}

// exchange sends a request and copies the reply. After an error, the session is unusable.
func (s *Session) exchange(ctx context.Context, request io.Reader, stdout, stderr io.Writer) (int, error) {
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	defer context.AfterFunc(ctx, s.abort)()
	var group sync.WaitGroup
	var errSend, errMessages error
	group.Go(func() {
		if _, errSend = io.Copy(s.in, request); errSend != nil {
			_ = s.in.Close() // otherwise the server would wait for the rest
		}
	})
	group.Go(func() {
		if _, errMessages = copyReply(stderr, s.errOut, s.marker); errMessages != nil {
			s.abort()
		}
	})
	code, err := copyReply(stdout, s.out, s.marker)
	if err != nil {
		defer time.AfterFunc(time.Second, s.abort).Stop() // the reason may still be on its way
	}
	group.Wait()
	if err = cmp.Or(err, errMessages, errSend); err != nil {
		s.abort()
		return 0, cmp.Or(context.Cause(ctx), err)
	}
	return code, nil
}

// request is exchange with errors for the user. They carry the command's exit code, and include
// its messages if stderr is nil.
func (s *Session) request(ctx context.Context, request io.Reader, stdout, stderr io.Writer) error {
	var said boundedBuffer
	shown := stderr != nil
	if !shown {
		stderr = &said
	}
	if stdout == nil {
		stdout = io.Discard
	}
	code, err := s.exchange(ctx, request, stdout, stderr)
	switch {
	case errors.Is(err, ErrLost):
		return cli.Exit(cli.Unavailable, fmt.Errorf("%s: %w%s", s.Name, err, strings.TrimSuffix(": "+lastLine(said.String()), ": ")))
	case err != nil:
		return fmt.Errorf("%s: %w", s.Name, err)
	case code == 0:
		return nil
	case shown:
		return cli.Exit(code, errors.New(""))
	}
	return cli.Exit(code, fmt.Errorf("%s: %s", s.Name, cmp.Or(said.String(), "exit code "+strconv.Itoa(code))))
}

// Command is a program to run on a server.
type Command struct {
	Args   []string  // the program and its arguments
	Stdin  []byte    // kept in memory on the server
	Stdout io.Writer // if nil, the output is discarded
	Stderr io.Writer // if nil, the messages become the text of the error
}

// Run runs a command. If the command fails, cli.CodeOf returns its exit code.
func (s *Session) Run(ctx context.Context, c Command) error {
	if strings.Contains(strings.Join(c.Args, ""), "\x00") {
		return cli.Exit(cli.Data, errors.New("an argument contains a NUL character, which no program can receive"))
	}
	verb := "run"
	if len(c.Stdin) > 0 {
		verb = "pipe"
		if err := s.put(ctx, "../stdin", bytes.NewReader(c.Stdin), int64(len(c.Stdin))); err != nil {
			return err
		}
	}
	return s.request(ctx, bytes.NewReader(encode(append([]string{verb}, c.Args...)...)), c.Stdout, c.Stderr)
}

// Bootstrap runs a bootstrap command and returns its output, even if the command fails.
func (s *Session) Bootstrap(ctx context.Context, stdin []byte, args ...string) ([]byte, error) {
	return s.output(ctx, stdin, append([]string{"bootstrap"}, args...)...)
}

func (s *Session) output(ctx context.Context, stdin []byte, args ...string) ([]byte, error) {
	var out boundedBuffer
	err := s.Run(ctx, Command{Args: args, Stdin: stdin, Stdout: &out})
	return out, err
}

func lastLine(text string) string { return text[strings.LastIndexByte(text, '\n')+1:] }
