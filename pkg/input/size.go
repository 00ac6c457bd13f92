package input

import (
	"errors"
	"fmt"
	"strings"
)

var sizeUnits = map[string]int64{
	"": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
}

// Size parses a number of bytes with an optional unit, in any letter case. As in Kubernetes, G and GB
// are powers of 1,000, and Gi and GiB are powers of 1,024.
func Size(text string) (int64, error) {
	text = strings.TrimSpace(text)
	if m := quantity.FindStringSubmatch(text); m != nil && m[0] == text {
		if unit := sizeUnits[strings.TrimSuffix(strings.ToLower(m[2]), "b")]; unit != 0 {
			return whole(scale(m[1], unit))
		}
	}
	return 0, errors.New("expected a number of bytes with an optional unit, such as 512Mi, 8Gi or 8GB")
}

// FormatSize writes a number of bytes in the largest binary unit that divides it.
func FormatSize(bytes int64) string {
	unit := "bytes"
	for _, next := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if bytes == 0 || bytes%1024 != 0 {
			break
		}
		bytes, unit = bytes/1024, next
	}
	return fmt.Sprintf("%d %s", bytes, unit)
}
