package hostos

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// SwapDropIn applies to every swap unit, whichever file or generator defines it.
const SwapDropIn = "/etc/systemd/system/swap.d/90-muster.conf"

// procEscapes decodes the paths in /proc/swaps.
var procEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// ActiveSwap returns the swap devices and files that are in use.
func ActiveSwap(root string) (paths []string, err error) {
	data, err := os.ReadFile(filepath.Join(root, "/proc/swaps"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil // a kernel without CONFIG_SWAP
	}
	if err != nil {
		return nil, fmt.Errorf("checking for swap: %w", err)
	}
	for i, line := range strings.Split(string(data), "\n") {
		if f := strings.Fields(line); i > 0 && len(f) > 0 {
			paths = append(paths, procEscapes.Replace(f[0]))
		}
	}
	return paths, nil
}

// SwapAtBoot reports whether the next boot may enable swap.
func SwapAtBoot(root string) bool {
	if fstab := Read(root, "/etc/fstab"); FstabWithoutSwap(fstab) != fstab {
		return true
	}
	units := Glob(root, "/run/systemd/generator*/*.swap", "/etc/systemd/system/*/*.swap")
	return len(units) > 0 && !exists(root, SwapDropIn)
}

// FstabWithoutSwap returns fstab with its swap entries commented out.
func FstabWithoutSwap(fstab string) string {
	var b strings.Builder
	for line := range strings.Lines(fstab) {
		if f := strings.Fields(line); len(f) > 2 && f[2] == "swap" && !strings.HasPrefix(f[0], "#") {
			b.WriteString("# Disabled by muster: ")
		}
		b.WriteString(line)
	}
	return b.String()
}
