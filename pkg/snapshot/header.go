package snapshot

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/mustermetal/muster/pkg/input"
)

// CheckHeader refuses a stream that does not start like a snapshot, before it is copied or
// decrypted: age reads a header of any length into memory. It returns a reader of the whole stream.
func CheckHeader(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReaderSize(r, input.MaxDocument)
	head, err := buffered.Peek(input.MaxDocument)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return nil, err
	case !bytes.HasPrefix(head, []byte("age-encryption.org/v1\n")):
		return nil, fmt.Errorf("%w: it does not start with an age header", ErrDamaged)
	}
	_, mac, _ := bytes.Cut(head, []byte("\n---"))
	if err == nil && !bytes.Contains(mac, []byte("\n")) {
		return nil, fmt.Errorf("%w: its age header %w of %s", ErrDamaged, input.ErrTooLarge, input.FormatSize(input.MaxDocument))
	}
	return buffered, nil
}
