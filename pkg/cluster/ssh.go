package cluster

import (
	"regexp"
	"strings"

	"golang.org/x/crypto/ssh"
)

// SSH configures SSH access to the servers.
type SSH struct {
	// AuthorizedKeys are SSH public keys that can log in to each server, one authorized_keys line
	// each. They are added at first boot for the image's default user, such as debian, ubuntu or
	// core. The provider's keys and the sshd configuration are not changed.
	AuthorizedKeys []string `yaml:"authorizedKeys,omitempty"`
}

// privateKey matches a private key in the PEM, OpenSSH or PuTTY format. The group is the rest of
// the line, which an excerpt must hide.
var privateKey = regexp.MustCompile(`(?:PRIVATE KEY-----|PuTTY-User-Key-File-)(.*)`)

// ssh never quotes a value in a message, because an invalid value may be part of a private key.
func (v *validator) ssh() {
	const hint = "use the single line in a .pub file, such as ~/.ssh/id_ed25519.pub"
	for i, line := range v.Spec.SSH.AuthorizedKeys {
		at := index("spec.ssh.authorizedKeys", i)
		line = strings.TrimSpace(line)
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
		_, certificate := key.(*ssh.Certificate)
		switch {
		case privateKey.MatchString(line):
			v.errorf(at, hint+"; replace the key pair if this file has been shared", "is a private key, which every server and the provider could read")
		case strings.ContainsFunc(line, func(r rune) bool { return r != '\t' && !printable(r) }):
			v.errorf(at, "list each key as a separate element", "contains a line break or a control character")
		case err != nil:
			v.errorf(at, hint, "is not a valid SSH public key")
		case certificate:
			v.errorf(at, "list the CA's public key with the cert-authority option", "is an SSH certificate, which sshd does not accept in authorized_keys")
		}
	}
}
