package scaffold

import (
	"fmt"
	"io"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/mustermetal/muster/pkg/cluster"
)

// ReadSSHKeys returns the keys in a .pub or authorized_keys file. Its errors never quote the file,
// which may contain a secret.
func ReadSSHKeys(file string, r io.Reader) ([]string, error) {
	const maxBytes = 64 << 10
	data, err := io.ReadAll(io.LimitReader(r, maxBytes+1))
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", file, err)
	}
	text := string(cluster.Text(data))
	switch {
	case len(data) > maxBytes:
		return nil, fmt.Errorf("%s is larger than 64 KiB; specify a public key file, such as ~/.ssh/id_ed25519.pub", file)
	case strings.HasPrefix(text, "PuTTY-User-Key-File"):
		return nil, fmt.Errorf("%s is a private key, which must not be sent to servers; run puttygen -L %[1]s > key.pub, and specify key.pub", file)
	case strings.Contains(text, "PRIVATE KEY--"):
		return nil, fmt.Errorf("%s is a private key, which must not be sent to servers; specify the public key, %[1]s.pub (ssh-keygen -y -f %[1]s prints it)", file)
	case strings.Contains(text, "BEGIN SSH2 PUBLIC KEY"):
		return nil, fmt.Errorf("%s is not in OpenSSH format; convert it with ssh-keygen -i -f %[1]s", file)
	}
	var keys []string
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if _, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err != nil {
			return nil, fmt.Errorf("%s:%d: not an SSH public key; expected one key per line, such as ssh-ed25519 AAAA… user@host", file, i+1)
		}
		keys = append(keys, line)
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s contains no SSH public key; create one with ssh-keygen", file)
	}
	return keys, nil
}
