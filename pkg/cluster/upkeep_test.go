package cluster

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func TestWindow(t *testing.T) {
	night := Window{Days: []string{"sat", "sun"}, From: "22:00", To: "03:00", Zone: "Europe/Berlin"}
	lunch := Window{From: "12:00", To: "13:00"}
	for _, row := range []struct {
		name      string
		windows   []Window
		now, next string // next empty: it is open
	}{
		{"none", nil, "2026-03-04T05:06:00Z", ""},
		{"it has begun", []Window{lunch}, "2026-03-04T12:00:00Z", ""},
		{"it has ended", []Window{lunch}, "2026-03-04T13:00:00Z", "2026-03-05T12:00:00Z"},
		{"before it, in another zone", []Window{night}, "2026-03-07T20:59:00Z", "2026-03-07T21:00:00Z"},
		{"after midnight of its day", []Window{night}, "2026-03-09T01:59:00Z", ""},
		{"over, until next week", []Window{night}, "2026-03-09T02:00:00Z", "2026-03-14T21:00:00Z"},
		{"the clocks go forward in it", []Window{night}, "2026-03-29T00:30:00Z", ""},
		{"the hour that does not exist", []Window{night}, "2026-03-29T01:00:00Z", "2026-03-29T20:00:00Z"},
		{"a whole day", []Window{{Days: []string{"sun"}, From: "00:00", To: "00:00"}}, "2026-03-08T23:59:00Z", ""},
		{"the first of two", []Window{night, lunch}, "2026-03-09T02:00:00Z", "2026-03-09T12:00:00Z"},
	} {
		now, err := time.Parse(time.RFC3339, row.now)
		if err != nil {
			t.Fatal(err)
		}
		open, next, err := Upkeep{Window: row.windows}.Opens(now)
		if got := next.UTC().Format(time.RFC3339); err != nil || open != (row.next == "") || !open && got != row.next {
			t.Errorf("%s: open %v, next at %s, %v; want %q", row.name, open, got, err, row.next)
		}
	}
	if _, _, err := (Upkeep{Window: []Window{{From: "1:00", To: "2:00", Zone: "Moon/Crater"}}}).Opens(time.Now()); err == nil {
		t.Error("a time zone that nobody knows is no error")
	}
}

func TestUpkeepIsChecked(t *testing.T) {
	for text, want := range map[string]string{
		`window: [{days: [sat, sundae], from: "02:00", to: "05:00"}]`: `spec.upkeep.window[0].days[1]: "sundae" is not a valid day of the week (did you mean sun? allowed: mon, tue, wed, thu, fri, sat, sun)`,
		`window: [{from: "2xm", to: "05:00"}]`:                        `spec.upkeep.window[0].from: "2xm" is not a valid time of day (for example "02:00"; midnight is "00:00")`,
		`window: [{from: "02:00", to: "02:00"}]`:                      "",
		`window: [{from: "02:00", to: "05:00", zone: Berlin}]`:        `spec.upkeep.window[0].zone: "Berlin" is not a valid time zone (use Europe/Berlin)`,
		`snapshots: {keep: 0}`:                                        `spec.upkeep.snapshots.keep: 0 is out of range (must be between 1 and 1000; the default is 28)`,
		`snapshots: {every: 6s}`:                                      `spec.upkeep.snapshots.every: 6s is out of range (must be between 1m and 168h; the default is 6h)`,
		`snapshots: {recipients: [AGE-SECRET-KEY-1X]}`:                `spec.upkeep.snapshots.recipients[0]: is not a valid age recipient (print it with age-keygen -y FILE; it begins with age1)`,
		`snapshots: {s3: {endpoint: "https://a.example", bucket: abc, accessKeyID: a, secretAccessKey: b}}`: "spec.upkeep.snapshots.s3: without recipients, these snapshots cannot be decrypted if the control planes are lost (set spec.upkeep.snapshots.recipients to a public key from age-keygen)",
		`reboots: true`: `spec.upkeep.reboots: true is a boolean, expected a string (allowed: never, required)`,
		`paused: true, reboots: required, window: [{days: [sat], from: "02:00", to: "05:00", zone: Europe/Berlin}]`: "",
	} {
		_, problems := parseAndFollow(t, []byte(good+"  upkeep: {"+text+"}\n"))
		got := ""
		for _, p := range problems {
			if strings.HasPrefix(p.Path, "spec.upkeep") {
				got += p.Path + ": " + p.Message + " (" + p.Hint + ")"
			}
		}
		if got != want {
			t.Errorf("%s\n got %s\nwant %s", text, got, want)
		}
	}
}

func TestUpkeepInTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/operations.md")
	example := regexp.MustCompile(`\n      upkeep:\n(.+\n)+`).Find(page)
	c, problems := parseAndFollow(t, []byte(good+strings.ReplaceAll(string(example), "\n    ", "\n")))
	if err := errors.Join(err, Err(problems)); err != nil || c.Spec.Upkeep.Snapshots.S3.SecretAccessKey.Reveal() != "example" {
		t.Fatalf("%v\n%s", err, example)
	}
	if Shown(c).Spec.Upkeep.Snapshots.S3.SecretAccessKey.Reveal() != Hidden {
		t.Error("the key for S3 is shown")
	}
}

func TestMistakesShowNoKey(t *testing.T) {
	for _, text := range []string{
		"s3: {endpoint: s3.example.net, secretAccessKey: @}", "s3: {aws_secret_access_key: @}", "s3: {secretAccessKey:@}", "s3: {secretAccessKey=@}",
		"s3: {secretAccessKey: !@ }", `s3: {secretAccessKey: "@}`, "s3: s3://me:@@host/b", "recipients: [AGE-SECRET-KEY-@]", "recipients: AGE-SECRET-KEY-@",
	} {
		_, problems := Parse("c.yaml", []byte(good+"  upkeep:\n    snapshots:\n      "+strings.Replace(text, "@", strings.Repeat("SESAME1", 8), 1)+"\n"))
		if Err(problems) == nil {
			t.Errorf("%s passes", text)
		}
		for _, p := range problems {
			if said := p.String() + p.Excerpt(); strings.Contains(said, "SESAME") {
				t.Errorf("%s: %s", text, said)
			}
		}
	}
}
