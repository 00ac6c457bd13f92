package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/mustermetal/muster/cmd/userdata/internal/remote"
	"github.com/mustermetal/muster/pkg/cli"
)

// transferLog counts the bytes written to it, and prints the progress every two seconds.
type transferLog struct {
	w          io.Writer
	what       string
	done, size int64
	printed    time.Time
}

func newTransferLog(w io.Writer, what string, size int64) *transferLog {
	return &transferLog{w: w, what: what, size: size, printed: time.Now()}
}

func (l *transferLog) Write(p []byte) (int, error) {
	if l.done += int64(len(p)); time.Since(l.printed) >= 2*time.Second {
		l.printed = time.Now()
		fmt.Fprintf(l.w, "%s: %d of %d MB\n", l.what, l.done/1e6, l.size/1e6)
	}
	return len(p), nil
}

// destination is the file or directory that a download is saved to.
type destination string

// file returns the path of a new file. name is used if the destination is a directory.
func (d destination) file(name string) (string, error) {
	file := cmp.Or(string(d), ".")
	if file == "-" {
		return "", cli.Wrong(errors.New("a download is verified before it is saved, so it cannot go to standard output; specify a file"))
	}
	if info, err := os.Stat(file); err == nil && info.IsDir() {
		file = filepath.Join(file, name)
	}
	if _, err := os.Lstat(file); err == nil {
		return "", fmt.Errorf("%s already exists; remove it or specify another file", file)
	}
	if _, err := os.Stat(filepath.Dir(file)); err != nil {
		return "", fmt.Errorf("cannot save %s: %w", file, err)
	}
	return file, nil
}

// save downloads a file and prints its path. The file appears only once it is complete and verified.
func (d destination) save(ctx context.Context, s cli.Streams, session *remote.Session, from remote.File) error {
	file, err := d.file(path.Base(from.Path))
	if err != nil {
		return err
	}
	err = replaceWith(file, 0o600, func(w io.Writer) error {
		return session.Download(ctx, from, io.MultiWriter(w, newTransferLog(s.Err, "Downloading from "+session.Name, from.Size)))
	})
	if err != nil {
		return err
	}
	if s.JSON {
		return s.WriteJSON(map[string]any{"file": file, "size": from.Size, "sha256": from.SHA256, "server": session.Name})
	}
	_, err = fmt.Fprintln(s.Out, file)
	return err
}

// downloadFlags declares the flags of a download, and checks the destination before any work is done.
func downloadFlags(set *flag.FlagSet, run func(context.Context, cli.Streams, *remote.Cluster, destination) error) cli.Run {
	conn := connectionFlags(set)
	set.String("o", "text", "the output `format`: text or json")
	return func(ctx context.Context, s cli.Streams, words []string) error {
		to := destination(cmp.Or(words...))
		if _, err := to.file(stampedName("download", "")); err != nil {
			return err
		}
		servers, err := conn.open(s)
		if err != nil {
			return err
		}
		return run(ctx, s, servers, to)
	}
}

func stampedName(kind, extension string) string {
	return "muster-" + kind + "-" + time.Now().UTC().Format("20060102T150405Z") + extension
}

const downloadExitCodes = `
Exit codes: 0 success, 1 the file exists, cannot be written or fails verification,
` + remoteExitCodes
