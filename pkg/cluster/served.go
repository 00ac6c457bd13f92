package cluster

import (
	"strings"
)

// served checks that servers read the copy that is made of this file for them: it has
// defaults written out and the files beside it in it. What they refuse is said here, at
// its place in this file, and not by servers that have booted.
func (v *validator) served(beside Beside) {
	if Err(v.problems) != nil {
		return
	}
	c := v.Cluster
	c.Secret = Secret(strings.Repeat("A", 43) + "=") // 32 zeros
	if len(c.Spec.PacketAPIs()) > 0 {
		c.APIToken = "0"
	}
	data, err := Marshal(c)
	if err != nil {
		v.errorf("", "", "%v", err)
		return
	}
	if len(data) > MaxBytes {
		v.errorf(v.largest(), "use url and sha256, or an absolute path in the server image", "the cluster file and the files it includes total %d bytes, which exceeds the limit of %d", len(data), MaxBytes)
		return
	}
	_, problems := parse(v.file, data, true, Beside{Formed: beside.Formed, noLock: beside.noLock})
	for _, p := range problems {
		if p.Severity != SeverityError {
			continue
		}
		path := p.Path
		if file := strings.TrimSuffix(path, ".inline") + ".file"; strings.HasSuffix(path, ".inline") && v.values[file] != (place{}) {
			path = file
		}
		v.errorf(path, p.Hint, "%s", p.Message)
	}
}

// largest is the add-on that takes most of the file, "" when there is none.
func (v *validator) largest() string {
	at, most := "", 0
	for i, a := range v.Spec.Addons {
		if len(a.Inline) > most {
			at, most = index("spec.addons", i), len(a.Inline)
		}
	}
	if file := at + ".file"; v.values[file] != (place{}) {
		return file
	}
	return at
}
