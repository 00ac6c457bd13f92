package diskspace

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"gopkg.in/yaml.v3"
)

const (
	nodeFS  = "nodefs.available"
	imageFS = "imagefs.available"
)

// Threshold is an eviction threshold of the kubelet. The zero value is no threshold.
type Threshold struct {
	Name    string // as the kubelet's configuration has it: "evictionHard imagefs.available=15%"
	percent float64
	bytes   int64
}

// Of returns the threshold in bytes on a file system of the given capacity.
func (t Threshold) Of(capacity int64) int64 {
	return t.bytes + int64(math.Ceil(float64(capacity)*t.percent/100))
}

// Thresholds are the hard and soft thresholds of the kubelet's two file systems.
type Thresholds struct{ NodeFS, ImageFS []Threshold }

// Defaults returns the thresholds of a kubelet whose configuration sets none.
func Defaults() Thresholds {
	t, _ := Parse(nil) // an empty configuration is valid
	return t
}

// Parse reads the thresholds from a KubeletConfiguration. As in the kubelet, setting any
// evictionHard signal drops the defaults of the others, unless mergeDefaultEvictionSettings is set.
func Parse(config []byte) (Thresholds, error) {
	var c struct {
		Hard  map[string]string `yaml:"evictionHard"`
		Soft  map[string]string `yaml:"evictionSoft"`
		Merge bool              `yaml:"mergeDefaultEvictionSettings"`
	}
	if err := yaml.Unmarshal(config, &c); err != nil {
		return Thresholds{}, err
	}
	var out Thresholds
	for _, s := range []struct {
		signal, byDefault string
		list              *[]Threshold
	}{{nodeFS, "10%", &out.NodeFS}, {imageFS, "15%", &out.ImageFS}} {
		hard := c.Hard[s.signal]
		if hard == "" && (c.Hard == nil || c.Merge) {
			hard = s.byDefault
		}
		for _, set := range [][2]string{{"evictionHard", hard}, {"evictionSoft", c.Soft[s.signal]}} {
			key, value := set[0], set[1]
			if value == "" || value == "0%" || value == "100%" { // both percentages disable the signal
				continue
			}
			t, ok := parseThreshold(value)
			if !ok {
				return Thresholds{}, fmt.Errorf("invalid %s %s value %q: must be a percentage or a quantity", key, s.signal, value)
			}
			t.Name = key + " " + s.signal + "=" + value
			*s.list = append(*s.list, t)
		}
	}
	return out, nil
}

// units are the suffixes of a Kubernetes quantity. ParseFloat reads exponents, as in 1e9.
var units = map[string]float64{
	"": 1, "n": 1e-9, "u": 1e-6, "m": 1e-3, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "P": 1e15, "E": 1e18,
	"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40, "Pi": 1 << 50, "Ei": 1 << 60,
}

func parseThreshold(value string) (t Threshold, ok bool) {
	end := strings.LastIndexAny(value, "0123456789.") + 1
	number, err := strconv.ParseFloat(value[:end], 64)
	if err != nil || number < 0 {
		return t, false
	}
	if value[end:] == "%" {
		return Threshold{percent: number}, number <= 100
	}
	unit, ok := units[value[end:]]
	return Threshold{bytes: int64(math.Ceil(min(number*unit, 1<<60)))}, ok
}
