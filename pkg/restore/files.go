package restore

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/member"
)

// Files are what a server keeps for the day of a restore.
type Files struct {
	Root  string                                                 // "/", or an unpacked snapshot
	Write func(path string, data []byte, perm fs.FileMode) error // atomic and durable
}

// file is the frame of each.
type file struct {
	Version int             `json:"version"`
	CRC32   uint32          `json:"crc32"`
	Content json.RawMessage `json:"content"`
}

const fileVersion = 1

// vote is the content of layout.RestoreVote.
type vote struct {
	State    election.RestoreState `json:"state"`
	Decision *request              `json:"decision,omitempty"` // the last, with its signatures
}

// read leaves into as it is where there is no file.
func (f Files) read(path string, into any) error {
	data, err := os.ReadFile(filepath.Join(f.Root, path))
	var frame file
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case json.Unmarshal(data, &frame) != nil || frame.Version == 0 || frame.CRC32 != crc32.ChecksumIEEE(frame.Content):
		return fmt.Errorf("%s is corrupt; remove it when no restore is in progress, and it will be recovered from the other servers", path)
	case frame.Version != fileVersion:
		return fmt.Errorf("%s has version %d, but this agent supports version %d: pin a newer agent", path, frame.Version, fileVersion)
	}
	return json.Unmarshal(frame.Content, into)
}

func (f Files) write(path string, v any) error {
	content := encode(v)
	return f.Write(filepath.Join(f.Root, path), append(encode(file{fileVersion, crc32.ChecksumIEEE(content), content}), '\n'), 0o600)
}

// State is that of this server's vote.
func (f Files) State() (election.RestoreState, error) {
	var v vote
	err := f.read(layout.RestoreVote, &v)
	return v.State, err
}

// Decision is the last, as it was signed; nil where there is none.
func (f Files) Decision() ([]byte, error) {
	var v vote
	if err := f.read(layout.RestoreVote, &v); err != nil || v.Decision == nil {
		return nil, err
	}
	return encode(v.Decision.Message), nil
}

// Members are those that the directory listed when it last answered.
func (f Files) Members() (all []member.Record) {
	if f.read(layout.Members, &all) != nil {
		return nil // it is written again
	}
	return all
}

// KeepMembers stores them, if they have changed.
func (f Files) KeepMembers(all []member.Record) error {
	if slices.Equal(all, f.Members()) {
		return nil
	}
	return f.write(layout.Members, all)
}
