// Package units holds the systemd units of a server and carries them in the
// binaries: the generator puts the first two into user-data, the image recipe
// and the agent install all of them.
//
// Floor 0.
package units

import (
	"embed"
	"io/fs"
	"strings"
)

//go:embed *.service
var files embed.FS

// For returns every unit, by its name. They are written for programs below /usr/local;
// move makes the text of a unit that of another prefix (layout.Prefix.Move).
func For(move func(text string) string) map[string][]byte {
	names, err := fs.Glob(files, "*.service")
	if err != nil {
		panic(err) // only a malformed pattern
	}
	out := map[string][]byte{}
	for _, name := range names {
		text, err := files.ReadFile(name)
		if err != nil {
			panic(err) // it is in this program
		}
		out[name] = []byte(move(string(text)))
	}
	return out
}

// Pods is the drop-in for the scopes of containers, which orders their end at a
// shutdown (layout.PodScopes).
//
//go:embed pods.conf
var Pods []byte

// AgentLimits is the drop-in that gives the agent's unit its limits to memory and timers where
// that came with user-data of an earlier release.
func AgentLimits() []byte {
	text, err := files.ReadFile("muster.service")
	if err != nil {
		panic(err) // it is in this program
	}
	out := "# Written by muster.\n[Service]\n"
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "Memory") && !strings.HasPrefix(line, "MemoryDeny") || strings.HasPrefix(line, "TimerSlack") {
			out += line
		}
	}
	return []byte(out)
}
