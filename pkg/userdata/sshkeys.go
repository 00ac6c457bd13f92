package userdata

import (
	_ "embed"
	"strings"
)

//go:embed sshkeys.sh
var keyScript string

const (
	keyInstallerPath = "/etc/muster/install-ssh-keys"
	keyUnitName      = "muster-ssh-keys.service"

	// keyUnit runs the installer in a baked image, after cloud-init has created the default user.
	// cloud-init.service was renamed in cloud-init 24.3.
	keyUnit = `[Unit]
Description=Install the SSH keys from the cluster file
ConditionPathExists=` + keyInstallerPath + `
After=cloud-init.service cloud-init-network.service
[Service]
Type=oneshot
ExecStart=/bin/sh ` + keyInstallerPath + `
[Install]
WantedBy=multi-user.target
`
)

// keyInstaller returns the script that installs the keys in formats without a setting for them.
func (c Contents) keyInstaller() File {
	return File{keyInstallerPath, 0o600, strings.Replace(bare(keyScript), "KEYS", strings.Join(c.AuthorizedKeys, "\n"), 1)}
}
