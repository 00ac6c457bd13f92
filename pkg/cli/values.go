package cli

import (
	"flag"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/input"
)

// DurationVar is like flag.DurationVar, but also accepts days and weeks.
func DurationVar(set *flag.FlagSet, p *time.Duration, name string, value time.Duration, usage string) {
	*p = value
	set.Var((*duration)(p), name, usage)
}

type duration time.Duration

func (d *duration) String() string { return time.Duration(*d).String() }

func (d *duration) Set(text string) error {
	value, err := input.Duration(text)
	*d = duration(value)
	return err
}

var caHash = regexp.MustCompile(`^(?:sha256:)?([0-9a-f]{64})$`)

// CAHash returns the canonical form of a CA hash that is in any letter case, with or without
// "sha256:". It returns other text unchanged.
func CAHash(text string) string {
	if m := caHash.FindStringSubmatch(strings.ToLower(strings.TrimSpace(text))); m != nil {
		return "sha256:" + m[1]
	}
	return text
}

// canonicalise gives flags and arguments that have a fixed set of values the spelling in that set.
func (p Program) canonicalise(c Command, set *flag.FlagSet, words []string) {
	set.Visit(func(f *flag.Flag) {
		if f.Name == "prefix" && f.Value.String() != "" {
			_ = f.Value.Set(path.Clean(f.Value.String())) // the command validates it
		}
		var choices []string
		if f.Name == "o" {
			choices = []string{f.DefValue, "json"}
		} else if p.Values != nil {
			choices = p.Values(f)
		}
		if choice, ok := findChoice(choices, f.Value.String()); ok {
			_ = f.Value.Set(choice) // the flag's own choices are valid
		}
	})
	for i, word := range words {
		if choice, ok := findChoice(c.Choices, word); ok {
			words[i] = choice
		}
	}
}

func findChoice(choices []string, text string) (string, bool) {
	for _, choice := range choices {
		if strings.EqualFold(choice, strings.TrimSpace(text)) {
			return choice, true
		}
	}
	return "", false
}
