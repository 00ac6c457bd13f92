package cluster

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"gopkg.in/yaml.v3"
)

// bom is the byte order mark in UTF-8.
const bom = "\xef\xbb\xbf"

// Text is what a person wrote or saved, as programs read it: UTF-8 without a byte
// order mark, and lines that end as on Unix. Everything that people give to muster
// goes through it: Windows adds marks and carriage returns, and the > of PowerShell
// writes UTF-16. Lines and columns stay where they were.
func Text(data []byte) []byte {
	if order := utf16Order(data); order != nil {
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		data = []byte(string(utf16.Decode(units)))
	}
	data = bytes.TrimPrefix(data, []byte(bom))
	if !bytes.ContainsRune(data, '\r') {
		return data
	}
	data = bytes.ReplaceAll(data, []byte("\r\r\n"), []byte("\n")) // translated twice
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))
	return bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
}

// utf16Order is how two bytes make a character, nil where the text is not UTF-16. All
// that muster reads begins with ASCII, so that one of the first two bytes is zero.
func utf16Order(data []byte) binary.ByteOrder {
	if len(data) < 2 {
		return nil
	}
	if len(data) > 3 && data[2] == 0 && data[3] == 0 { // UTF-32, or no text
		return nil
	}
	first := func(b byte) bool { return b >= ' ' && b <= '~' || b == '\n' || b == '\r' || b == '\t' }
	switch a, b := data[0], data[1]; {
	case a == 0xff && b == 0xfe, first(a) && b == 0:
		return binary.LittleEndian
	case a == 0xfe && b == 0xff, a == 0 && first(b):
		return binary.BigEndian
	}
	return nil
}

// saved warns of how a cluster file was saved: muster reads it, others may not.
func (d *decoder) saved(data []byte) {
	const utf8Alone = "save it as UTF-8 without a byte order mark"
	if utf16Order(data) != nil {
		d.add(SeverityWarning, place{1, 1}, "", utf8Alone, "the file is UTF-16, which other programs may not be able to read")
		return
	}
	data, marked := bytes.CutPrefix(data, []byte(bom))
	if marked {
		d.add(SeverityWarning, place{1, 1}, "", utf8Alone, "the file begins with a byte order mark, which other programs may treat as part of the first key")
	}
	if at := bytes.IndexByte(data, '\r'); at >= 0 {
		lines := bytes.Split(data[:at], []byte("\n"))
		d.add(SeverityWarning, place{len(lines), utf8.RuneCount(lines[len(lines)-1]) + 1}, "",
			"save it with Unix line endings", "the file has Windows line endings, which other programs may treat as part of a value")
	}
}

// masks are characters that YAML takes for letters, in the places of odd ones while a
// text is parsed: of one of the two planes for private use, as text that names such
// characters by number (icons of some fonts) has those of one at most.
type masks struct {
	first rune
	odd   []odd
}

// most is how many there are.
const most = 0xfffe

func (m *masks) has(r rune) bool { return r >= m.first && r < m.first+most }

// odd is a character behind a mask.
type odd struct {
	r     rune
	size  int
	at    place
	value bool // it is in a value, and not in a comment
}

// mask puts masks over what looks like a blank and is none, over what only YAML takes
// for the end of a line, and over what is no text. What is in a comment is gone once the
// file is parsed, and so does no harm there.
func mask(data []byte) ([]byte, *masks) {
	m := &masks{first: 0xf0000}
	if bytes.Contains(bytes.ToUpper(data), []byte(`\U000F`)) {
		m.first = 0x100000
	}
	strange := func(r rune) bool { return r == utf8.RuneError || m.has(r) || r != '\n' && unseen(r) }
	if bytes.IndexFunc(data, strange) < 0 {
		return data, m
	}
	var out []byte
	line, col := 1, 1
	before := ' '
	for i := 0; i < len(data); col++ {
		r, size := utf8.DecodeRune(data[i:])
		joiner := (r == '\u200c' || r == '\u200d') && before > unicode.MaxLatin1 // in emoji, and in letters of some scripts
		before = r
		if strange(r) && !joiner && len(m.odd) < most {
			out = utf8.AppendRune(out, m.first+rune(len(m.odd)))
			m.odd = append(m.odd, odd{r: r, size: size, at: place{line, col}})
		} else {
			out = append(out, data[i:i+size]...)
		}
		if i += size; r == '\n' {
			line, col = line+1, 0
		}
	}
	return out, m
}

// lift maps the masks of text to what they are over.
func (m *masks) lift(text string, each func(*odd) rune) string {
	return strings.Map(func(r rune) rune {
		if !m.has(r) || int(r-m.first) >= len(m.odd) {
			return r
		}
		return each(&m.odd[r-m.first])
	}, text)
}

// uncommented is the text without masks, and without what would end a comment or stop
// the text for other readers of YAML.
func (m *masks) uncommented(masked []byte) string {
	return m.lift(string(masked), func(o *odd) rune {
		if !o.value && o.stops() {
			return utf8.RuneError
		}
		return o.r
	})
}

// stopping are the characters in values at which the next reader of the text stops.
func (m *masks) stopping() []odd {
	return slices.DeleteFunc(slices.Clone(m.odd), func(o odd) bool { return !o.value || !o.stops() })
}

// stops says that readers of YAML stop at a character, or take it for the end of a line,
// in quotes, too.
func (o odd) stops() bool {
	return unicode.In(o.r, unicode.Cc, unicode.Zl, unicode.Zp) || o.r == '\ufeff' || o.r == 0xfffe || o.r == 0xffff
}

// quotedStyles are those of text that may hold anything.
const quotedStyles = yaml.DoubleQuotedStyle | yaml.SingleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle

// unmask puts the characters back into values, and returns those that may not stand
// where they do.
func (m *masks) unmask(n *yaml.Node) (wrong []odd) {
	if len(m.odd) == 0 {
		return nil
	}
	n.Value = m.lift(n.Value, func(o *odd) rune {
		o.value = true
		if message, _ := o.wrong(n.Style&quotedStyles != 0); message != "" {
			wrong = append(wrong, *o)
		}
		return o.r
	})
	for _, c := range n.Content {
		wrong = append(wrong, m.unmask(c)...)
	}
	return wrong
}

// wrong says what is wrong with a character, "" when it may stand in a cluster file:
// in quotes, or in a block of text, whatever is text may.
func (o odd) wrong(quoted bool) (message, hint string) {
	r := o.r
	switch {
	case r == utf8.RuneError && o.size == 1:
		return "invalid UTF-8 byte", "save the file as UTF-8"
	case r < ' ' && r != '\t' || r >= 0x7f && r <= 0x9f && r != '\u0085' || r == 0xfffe || r == 0xffff:
		return fmt.Sprintf("unexpected control character (U+%04X)", r), "delete the character, and check that this is a text file"
	case quoted:
		return "", ""
	case r == '\u0085' || r == '\u2028' || r == '\u2029' || r >= '\u200b' && r <= '\u200f' || r == '\ufeff':
		return fmt.Sprintf("unexpected invisible character (U+%04X), possibly copied from a web page", r), "remove it"
	case r == '\u00a0' || r >= '\u2000' && r <= '\u200a' || r == '\u202f' || r == '\u3000':
		return fmt.Sprintf("unexpected invisible character (U+%04X), possibly copied from a web page", r), "replace it with a regular space"
	}
	return "", ""
}

// maxStrange bounds how often strange characters are reported: a file that is no
// text has nothing else in it.
const maxStrange = 10

// strange reports characters that may not stand where they do.
func (d *decoder) strange(all []odd) bool {
	for _, o := range all[:min(len(all), maxStrange)] {
		message, hint := o.wrong(false)
		d.add(SeverityError, o.at, "", hint, message)
	}
	return len(all) > 0
}

// misled are the odd characters for which a file is no YAML: with blanks in their
// places it is. Those behind a # are likely in a comment.
func (m *masks) misled(masked []byte) (wrong []odd) {
	var doc yaml.Node
	blanks := m.lift(string(masked), func(*odd) rune { return ' ' })
	if len(m.odd) == 0 || yaml.Unmarshal([]byte(blanks), &doc) != nil {
		return nil
	}
	var comments []int // by line, the column at which one begins
	for line := range strings.SplitSeq(string(masked), "\n") {
		before, _, _ := strings.Cut(" "+line, " #")
		comments = append(comments, utf8.RuneCountInString(before)+1)
	}
	for _, o := range m.odd {
		if message, _ := o.wrong(false); message != "" && o.at.col < comments[o.at.line-1] {
			wrong = append(wrong, o)
		}
	}
	return wrong
}

// unseen says that nobody sees r, or that it moves what others see: blanks but the
// common one, ends of lines, controls of terminals and of the direction of writing.
func unseen(r rune) bool {
	if r >= ' ' && r <= '~' || r == '\t' { // nearly all, and asked for every character
		return false
	}
	return r == 0xfffe || r == 0xffff || unicode.In(r, unicode.Cc, unicode.Cf, unicode.Z)
}

// escape writes characters that nobody sees as YAML has them in double quotes, where
// alone they are: agents of earlier releases refuse a file that has them as they are.
func escape(data []byte) []byte {
	hidden := func(r rune) bool { return r != '\n' && unseen(r) }
	if bytes.IndexFunc(data, hidden) < 0 {
		return data
	}
	var b bytes.Buffer
	for _, r := range string(data) {
		switch {
		case !hidden(r):
			b.WriteRune(r)
		case r > 0xffff:
			fmt.Fprintf(&b, `\U%08X`, r)
		default:
			fmt.Fprintf(&b, `\u%04X`, r)
		}
	}
	return b.Bytes()
}
