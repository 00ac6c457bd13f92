package input

import (
	"errors"
	"math/big"
	"regexp"
	"strings"
	"time"
)

var durationUnits = map[time.Duration]string{
	time.Nanosecond:    "ns",
	time.Microsecond:   "us µs μs",
	time.Millisecond:   "ms",
	time.Second:        "s sec secs second seconds",
	time.Minute:        "m min mins minute minutes",
	time.Hour:          "h hr hrs hour hours",
	24 * time.Hour:     "d day days",
	7 * 24 * time.Hour: "w week weeks",
}

// quantity is a number and its unit at the start of a string.
var quantity = regexp.MustCompile(`^(\d{1,20}(?:\.\d{0,20})?|\.\d{1,20}) *(\pL*) *`)

var (
	intervals   = map[string]string{"hourly": "1h", "daily": "1d", "weekly": "1w"}
	isoDuration = regexp.MustCompile(`^p((?:[\d.]+[wd])*)(?:t((?:[\d.]+[hms])+))?$`)
)

// Duration parses what time.ParseDuration does, and also days of 24 hours, weeks, unit names and
// spaces, in any letter case: "1d", "1w 2d", "90 Minutes", "1h, 30m", "PT10M", "daily". A capital M
// alone is refused, because systemd and others read it as months.
func Duration(text string) (time.Duration, error) {
	rest := strings.TrimSpace(text)
	if d, err := time.ParseDuration(rest); err == nil {
		return d, nil
	}
	if m := isoDuration.FindStringSubmatch(strings.ToLower(rest)); m != nil {
		rest = m[1] + m[2]
	} else if interval, ok := intervals[strings.ToLower(rest)]; ok {
		rest = interval
	}
	total := new(big.Rat)
	for {
		m := quantity.FindStringSubmatch(rest)
		switch {
		case m == nil:
			return 0, errors.New("expected a number with a unit, such as 90s, 5m, 12h, 1d or 2w")
		case m[2] == "":
			return 0, errors.New("a unit is required: s, m, h, d or w")
		case m[2] == "M":
			return 0, errors.New("the unit M could mean minutes or months")
		}
		unit := durationUnit(strings.ToLower(m[2]))
		if unit == 0 {
			return 0, errors.New("unknown unit; expected s, m, h, d or w")
		}
		total.Add(total, scale(m[1], int64(unit)))
		if rest = strings.TrimLeft(rest[len(m[0]):], ", "); rest == "" {
			n, err := whole(total)
			return time.Duration(n), err
		}
	}
}

func durationUnit(name string) time.Duration {
	for unit, names := range durationUnits {
		if strings.Contains(" "+names+" ", " "+name+" ") {
			return unit
		}
	}
	return 0
}

// scale multiplies a number that quantity matched, without rounding.
func scale(number string, unit int64) *big.Rat {
	n, _ := new(big.Rat).SetString(strings.TrimSuffix(number, "."))
	return n.Mul(n, big.NewRat(unit, 1))
}

func whole(r *big.Rat) (int64, error) {
	n := new(big.Int).Quo(r.Num(), r.Denom())
	if !n.IsInt64() {
		return 0, errors.New("the value is too large")
	}
	return n.Int64(), nil
}
