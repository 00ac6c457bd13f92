package cluster

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Excerpt shows the line of a problem with a mark under what is wrong, as
// compilers do; "" where the line is empty. Secrets in it are covered with
// asterisks: problems are pasted into chats.
func (p Problem) Excerpt() string { return p.excerpt }

// excerpts moves problems into the file and gives each the end of what is wrong
// and its line: yaml.v3 counts lines of an error past the end of the file. The
// problems are in order.
func excerpts(problems []Problem, data []byte) {
	lines := bytes.Split(data, []byte("\n"))
	var line, shown []rune
	var hide *strings.Replacer
	for i, last := 0, 0; i < len(problems); i++ {
		p := &problems[i]
		p.Line = min(max(p.Line, 1), len(lines))
		if p.Line != last {
			text := string(lines[p.Line-1])
			before := ""
			if p.Line > 1 {
				before = string(lines[p.Line-2])
			}
			line, shown, last = []rune(text), []rune(strings.TrimRight(cover(before, text), " \t")), p.Line
			hide = hider(text)
		}
		p.Path, p.Message, p.Hint = clip(hide.Replace(p.Path)), clip(hide.Replace(p.Message)), clip(hide.Replace(p.Hint))
		p.Col = min(max(p.Col, 1), len(line)+1)
		p.EndCol = extent(line, p.Col)
		if len(shown) > 0 {
			p.excerpt = excerpt(shown, p.Line, p.Col, p.EndCol)
		}
	}
}

// maxText is the length in characters of the longest path, message or hint.
const maxText = 600

// clip removes the middle of a text that is too long, because the fact often follows the value.
func clip(text string) string {
	if utf8.RuneCountInString(text) <= maxText {
		return text
	}
	r := []rune(text)
	return string(r[:maxText/2]) + "…" + string(r[len(r)-maxText/2+1:])
}

// excerpt draws a line, or a part of it, and the mark below.
func excerpt(line []rune, number, col, endCol int) string {
	from, to := col-1, endCol-1
	begin, end := window(len(line), from)
	to = min(to, max(end, from+1))
	var text, mark strings.Builder
	if begin > 0 {
		text.WriteString("...")
		mark.WriteString("   ")
	}
	for i := begin; i < max(end, to); i++ {
		r := ' '
		if i < end {
			r = line[i]
			if r != '\t' && !printable(r) {
				r = '.'
			}
			text.WriteRune(r)
		}
		switch {
		case i == from:
			mark.WriteByte('^')
		case i > from && i < to:
			mark.WriteByte('~')
		case i < from && r == '\t':
			mark.WriteByte('\t') // as wide as the previous line, whatever that is
		case i < from:
			mark.WriteByte(' ')
		}
	}
	if end < len(line) {
		text.WriteString("...")
	}
	return fmt.Sprintf("%5d | %s\n%5s | %s\n", number, text.String(), "", mark.String())
}

// printable says that a terminal shows r and does nothing else on its account.
func printable(r rune) bool { return unicode.IsGraphic(r) && r != utf8.RuneError }

// width is how much of a line is shown: two long lines make one unreadable.
const width = 120

// window chooses which characters of a long line are shown: the place, and what is
// around it.
func window(length, from int) (begin, end int) {
	if length <= width {
		return 0, length
	}
	begin = min(max(0, from-width/3), length-width)
	return begin, begin + width
}

// secretWord is the key of a secret; in what is passed on to others they are
// recognised by the words that people use.
const secretWord = `(?i)(?:secret(?:\w*key)?|password|token|\b(?:md5|passwd|auth))["']?\s*[:=]\s*`

var (
	secretValue = regexp.MustCompile(secretWord + `(\S.*)$`)
	secretBlock = regexp.MustCompile(secretWord + `[|>]?[-+0-9]*\s*$`) // the secret begins in the next line
	userInfo    = regexp.MustCompile(`://([^/@\s]*:[^/@\s]*)@`)
	ageIdentity = regexp.MustCompile(`(?i)AGE-SECRET-KEY-(\S+)`)
	proxyUser   = regexp.MustCompile(`\bhttps?(?:["']\s*:|:\s)\s*["']?(?:\w+://)?(\S.*)@`) // also in an invalid URL
	secretStart = regexp.MustCompile(`^["']?([^\s"',\]}]{10,})`)                           // a shorter word may be one of the message's own
)

// secretKeys are the words in secretWord.
var secretKeys = []string{"secret", "md5", "passw", "token", "auth"}

// secretsIn returns the patterns that may match a line. Searching for a word is much faster than
// running a regular expression, and a whole file may be one line.
func secretsIn(line string) (patterns []*regexp.Regexp) {
	line = strings.ToLower(line)
	for _, s := range []struct {
		pattern *regexp.Regexp
		words   []string
	}{
		{secretValue, secretKeys}, {proxyUser, []string{"@"}}, {userInfo, []string{"@"}},
		{ageIdentity, []string{"age-secret-key-"}}, {privateKey, []string{"private key-", "putty-"}},
	} {
		if slices.ContainsFunc(s.words, func(word string) bool { return strings.Contains(line, word) }) {
			patterns = append(patterns, s.pattern)
		}
	}
	return patterns
}

// asterisks replaces all but white space.
func asterisks(text string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune(" \t\n\f\r", r) {
			return r
		}
		return '*'
	}, text)
}

// cover puts asterisks over the secrets of a line, one for each character, so that
// columns stay. before is the line above.
func cover(before, line string) string {
	if slices.Contains(secretsIn(before), secretValue) && secretBlock.MatchString(before) {
		return asterisks(line)
	}
	for _, secret := range secretsIn(line) {
		if at := secret.FindStringSubmatchIndex(line); at != nil {
			line = line[:at[2]] + asterisks(line[at[2]:at[3]]) + line[at[3]:]
		}
	}
	return line
}

// hider takes the secrets of a line out of a message that quotes them, whole or abbreviated: one
// in the wrong place is not known by its type.
func hider(line string) *strings.Replacer {
	const shortest, longest = 10, 200
	var pairs []string
	for _, secret := range secretsIn(line) {
		found := secret.FindStringSubmatch(line)
		if found != nil {
			found = secretStart.FindStringSubmatch(found[1][:min(len(found[1]), 2*longest)])
		}
		if found == nil {
			continue
		}
		for n := min(len(found[1]), longest); n >= shortest; n-- {
			pairs = append(pairs, found[1][:n], Hidden)
		}
	}
	return strings.NewReplacer(pairs...)
}

// extent is where the word at col ends, both in runes from 1: a quoted word with
// its quotes, a list or mapping as far as it is in this line, else up to what
// ends a word of YAML.
func extent(line []rune, col int) int {
	at := col - 1
	if at < 0 || at >= len(line) {
		return col + 1
	}
	switch open := line[at]; open {
	case '"', '\'':
		for i := at + 1; i < len(line); i++ {
			if line[i] == '\\' && open == '"' {
				i++
			} else if line[i] == open {
				return i + 2
			}
		}
	case '[', '{':
		if i := closing(line, at); i > 0 {
			return i + 2
		}
	default:
		for i := at; i < len(line); i++ {
			if endsWord(line, i) {
				return max(i+1, col+1)
			}
		}
	}
	return len(line) + 1
}

// closing finds the bracket that closes the one at a place, 0 when it is in another
// line.
func closing(line []rune, at int) int {
	depth := 0
	for i := at; i < len(line); i++ {
		switch line[i] {
		case '[', '{':
			depth++
		case ']', '}':
			if depth--; depth == 0 {
				return i
			}
		}
	}
	return 0
}

// endsWord says that a plain word of YAML ends before place i.
func endsWord(line []rune, i int) bool {
	last := i+1 == len(line)
	switch line[i] {
	case ',', ']', '}':
		return true
	case ':':
		return last || line[i+1] == ' '
	case ' ', '\t':
		return true
	}
	return false
}
