package remote

import (
	"bufio"
	"bytes"
	_ "embed" // for session.sh
	"fmt"
	"io"
	"strconv"
	"strings"
)

// loginCommand is the only text that the login shell sees. It becomes root, and reads session.sh
// and its arguments from standard input. It has no backslash, exclamation mark or line break,
// because fish and csh interpret those inside single quotes.
const loginCommand = `exec /bin/sh -c '[ "$(id -u)" = 0 ] || exec sudo -n /bin/sh -c "$0"; exec /bin/sh -c "$0"' ` +
	`'while read -r w || exit; [ -n "$w" ]; do w=$(printf %b "$w"); set -- "$@" "${w%.}"; done; exec /bin/sh -c "$@"'`

//go:embed session.sh
var sessionScript string

// encode writes words for printf %b, one per line. The final dot protects empty words and trailing
// line breaks.
func encode(words ...string) []byte {
	var out []byte
	for _, word := range words {
		for _, b := range []byte(word) {
			if b > ' ' && b <= '~' && b != '\\' {
				out = append(out, b)
			} else {
				out = fmt.Appendf(out, `\0%03o`, b)
			}
		}
		out = append(out, ".\n"...)
	}
	return append(out, '\n')
}

// copyReply copies r to w up to the marker, and returns the exit code that follows it.
func copyReply(w io.Writer, r *bufio.Reader, marker []byte) (int, error) {
	for held := 0; ; {
		if rest, err := r.Peek(held + 1); err != nil {
			_, _ = w.Write(rest) // the lost connection is the error to report
			return 0, ErrLost
		}
		data, _ := r.Peek(r.Buffered()) // buffered data cannot fail
		end := bytes.Index(data, marker)
		found := end >= 0
		if !found { // hold back only what could be the start of the marker, so that progress is not delayed
			for held = min(len(data), len(marker)); !bytes.HasSuffix(data, marker[:held]); {
				held--
			}
			end = len(data) - held
		}
		if _, err := w.Write(data[:end]); err != nil {
			return 0, err
		}
		_, _ = r.Discard(end) // likewise
		if found {
			line, err := r.ReadSlice('\n')
			if err != nil {
				return 0, ErrLost
			}
			return strconv.Atoi(strings.TrimSpace(string(line[len(marker):])))
		}
	}
}

// maxOutput bounds the output that is kept in memory. The status of 1,000 servers fits.
const maxOutput = 64 << 20

// boundedBuffer fails once it exceeds maxOutput.
type boundedBuffer []byte

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if len(*b)+len(p) > maxOutput {
		return 0, fmt.Errorf("the output exceeds %d MiB", maxOutput>>20)
	}
	*b = append(*b, p...)
	return len(p), nil
}

func (b *boundedBuffer) String() string {
	return strings.TrimSpace(strings.ReplaceAll(string(*b), "\r\n", "\n"))
}
