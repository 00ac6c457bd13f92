package cluster

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

func TestDrainIsChecked(t *testing.T) {
	for text, want := range map[string]string{
		`timeout: 0s`:       `spec.upkeep.drain.timeout: 0s is out of range (must be between 1m and 168h; the default is 30m)`,
		`retryAfter: 200h`:  `spec.upkeep.drain.retryAfter: 200h0m0s is out of range (must be between 1m and 168h; the default is 1h)`,
		`onTimeout: force`:  `allowed: retry, wait, proceed`,
		`emptyDir: keep`:    `allowed: evict, protect`,
		`unmanaged: delete`: `allowed: evict, protect`,
	} {
		_, problems := parseAndFollow(t, []byte(good+"  upkeep: {drain: {"+text+"}}\n"))
		if err := Err(problems); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, expected %s", text, err, want)
		}
	}
}

func TestDrainDefaultsAreNotWritten(t *testing.T) {
	c, problems := parseAndFollow(t, []byte(good+"  upkeep: {paused: true}\n"))
	text, err := MarshalSpec(c)
	if Err(problems) != nil || err != nil || strings.Contains(string(text), "drain") {
		t.Errorf("%v, %v\n%s", problems, err, text)
	}
	if got, want := c.Spec.Upkeep.Drain.WithDefaults(), (Drain{30 * time.Minute, DrainRetry, time.Hour, DrainEvict, DrainEvict}); got != want {
		t.Errorf("defaults %+v, expected %+v", got, want)
	}
}

func TestDrainInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/drains.md")
	example := regexp.MustCompile(`\n      upkeep:\n(.+\n)+`).Find(page)
	c, problems := parseAndFollow(t, []byte(good+strings.ReplaceAll(string(example), "\n    ", "\n")))
	if err != nil || Err(problems) != nil || !c.Spec.Upkeep.Drain.Protects() {
		t.Errorf("%v, %v\n%s", err, problems, example)
	}
}
