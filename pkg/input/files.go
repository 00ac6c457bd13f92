package input

import (
	"bytes"
	"os"
	"strings"
	"unicode"
)

// CutExtension is strings.CutSuffix in any letter case.
func CutExtension(path, extension string) (before string, found bool) {
	if n := len(path) - len(extension); n >= 0 && strings.EqualFold(path[n:], extension) {
		return path[:n], true
	}
	return path, false
}

// LockPath returns the path of a cluster file's lock file.
func LockPath(file string) string {
	const suffix = ".lock.yaml"
	// Earlier releases kept an upper-case extension, as in cluster.YAML.lock.yaml.
	former := strings.TrimSuffix(strings.TrimSuffix(file, ".yaml"), ".yml") + suffix
	if _, err := os.Stat(former); err == nil {
		return former
	}
	file, _ = CutExtension(file, ".yaml")
	file, _ = CutExtension(file, ".yml")
	return file + suffix
}

// TrimLines removes the blank lines from a key file, and the spaces and invisible characters that
// copying leaves around the other lines.
func TrimLines(text []byte) []byte {
	trimmed := []byte{}
	for line := range bytes.Lines(text) {
		line = bytes.TrimFunc(line, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
		if len(line) > 0 {
			trimmed = append(append(trimmed, line...), '\n')
		}
	}
	return trimmed
}
