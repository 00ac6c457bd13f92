package inventory

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/mustermetal/muster/pkg/member"
)

// maxListed is the largest number of nodes that Kubernetes supports.
const maxListed = 5000

// Hostname matches the names that a server can have in a list. They are also safe as file names.
var Hostname = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9.-]{0,251}[A-Za-z0-9])?$`)

// List is the content of a file that needs only the servers' names.
type List struct {
	Entries []Entry
	// Warnings describe the lines that could be either servers or headings.
	Warnings []string
}

// Entry is one server of a list. It has no role if it can have either.
type Entry struct {
	Name string
	Role member.Role
}

// ReadList parses lines of HOSTNAME [ROLE], or a table whose header has a column for the name.
func ReadList(file string, r io.Reader) (List, error) {
	text, err := readText(file, r)
	if err != nil {
		return List{}, err
	}
	var list List
	rows, err := list.serverRows(file, text)
	if err != nil {
		return List{}, err
	}
	switch {
	case len(rows) == 0:
		return List{}, fmt.Errorf("%s lists no servers; add one hostname per line", file)
	case len(rows) > maxListed:
		return List{}, fmt.Errorf("%s exceeds the size limit of %d servers; split the list", file, maxListed)
	}
	seen := map[string]int{}
	for _, r := range rows {
		entry, err := parseEntry(r.cells)
		key := strings.ToLower(entry.Name)
		if err == nil && seen[key] > 0 {
			err = fmt.Errorf("%s is already listed on line %d", entry.Name, seen[key])
		}
		if err != nil {
			return List{}, fmt.Errorf("%s:%d: %w", file, r.number, err)
		}
		seen[key] = r.number
		list.Entries = append(list.Entries, entry)
	}
	return list, nil
}

// plainRows splits each line into words, whatever separates them. A # starts a comment.
func plainRows(text []byte) (rows []row) {
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		words := strings.FieldsFunc(uncommented(line), func(r rune) bool {
			return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || strings.ContainsRune(",;|\"'`", r)
		})
		if !isBlank(words) && !strings.HasPrefix(line, "sep=") {
			rows = append(rows, row{number, words})
		}
	}
	return rows
}

func uncommented(text string) string {
	text, _, _ = strings.Cut(text, "#")
	return strings.TrimSpace(text)
}

// serverRows returns the name and the role of each server. It prefers the plain form, in which any
// word can be a server's name, so that a list is not mistaken for a table.
func (l *List) serverRows(file string, text []byte) ([]row, error) {
	lines := plainRows(text)
	plain := lines
	if len(plain) > 1 && isTitle(plain[0].cells) {
		plain = plain[1:]
	}
	if len(plain) > 0 && isCertainHeading(strings.Join(plain[0].cells, " ")) {
		header := plain[0].cells
		plain = slices.DeleteFunc(slices.Clone(plain), func(r row) bool { return slices.Equal(r.cells, header) })
	} else if len(plain) < len(lines) {
		l.warnSkipped(file, lines[0])
	}
	if slices.ContainsFunc(plain, func(r row) bool { return !isEntry(r) }) {
		for _, t := range candidates(file, text) {
			if t.headsList(lines) {
				l.Warnings = nil
				return l.tableRows(t, lines)
			}
		}
	}
	for i, r := range plain {
		name := r.cells[0]
		capitalised := i == 0 && name != strings.ToLower(name) && slices.Contains(headings[nameField], normalise(name))
		if len(r.cells) == 1 && (capitalised || isCertainHeading(name)) {
			l.Warnings = append(l.Warnings, fmt.Sprintf("%s:%d: reading %s as a server; if it is a title or heading, remove the line", file, r.number, quote(name)))
		}
	}
	return plain, nil
}

func (l *List) warnSkipped(file string, r row) {
	l.Warnings = append(l.Warnings, fmt.Sprintf("%s:%d: skipping %s as a title or header; if it is a server, list it below a header such as name,role", file, r.number, quote(strings.Join(r.cells, " "))))
}

// commented matches a comment, but not the headings "#" and "Rack #".
var commented = regexp.MustCompile(`#\s*\S`)

// headsList reports whether the candidate's header is a header, rather than a server or a comment.
func (t *table) headsList(lines []row) bool {
	cells := t.header.cells
	switch {
	case !t.has(nameField), slices.ContainsFunc(cells[:t.columns[nameField]+1], commented.MatchString), slices.ContainsFunc(cells[1:], isRoleValue):
		return false
	case slices.ContainsFunc(lines, func(r row) bool { return r.number == t.header.number && isEntry(r) }) && slices.ContainsFunc(cells, commented.MatchString):
		return false
	case len(t.columns) > 1:
		return true
	}
	// With one known heading, only the other columns show that this is a table.
	return t.separator != ' ' && strings.Join(cells[1:], "") != "" && !slices.ContainsFunc(lines, func(r row) bool {
		return r.number == t.header.number && isEntry(r) || r.number > t.header.number && isEntry(r) && !isCertainHeading(t.cell(t.header, nameField))
	})
}

// tableRows returns the name and the role of each row below the header.
func (l *List) tableRows(t table, lines []row) (rows []row, _ error) {
	if err := t.complete(); err != nil {
		return nil, err
	}
	certain := len(t.columns) > 1 || isCertainHeading(t.cell(t.header, nameField))
	for _, r := range lines {
		if r.number < t.header.number && !isTitle(r.cells) || r.number == t.header.number && !certain {
			l.warnSkipped(t.file, r)
		}
	}
	for _, r := range t.rows {
		rows = append(rows, row{r.number, []string{uncommented(t.cell(r, nameField)), uncommented(t.optional(r, roleField))}})
	}
	return rows, nil
}

// isCertainHeading reports whether text heads a column of names, and is not a plausible name such as "server".
func isCertainHeading(text string) bool {
	heading := normaliseHeading(text)
	return slices.Contains(headings[nameField], heading) && (strings.Contains(heading, "name") || heading == "fqdn")
}

func isRoleValue(cell string) bool {
	controlPlane, worker, _ := parseRole(uncommented(cell))
	return (controlPlane || worker) && !slices.Contains(headings[nameField], normalise(cell))
}

func isEntry(r row) bool {
	_, err := parseEntry(r.cells)
	return err == nil
}

var titleWords = regexp.MustCompile(`(?i)^rack \S*\d|(^| )(servers|nodes|hosts|machines|inventory|list|cluster)(:| |$)`)

// isTitle tells "Rack 7" and "servers of the lab" from a server with a mistyped role, such as "Alpha wroker".
func isTitle(words []string) bool {
	return len(words) > 1 && !isEntry(row{cells: words}) && !slices.ContainsFunc(words, isRoleValue) &&
		!strings.ContainsAny(words[0], "0123456789.") && titleWords.MatchString(strings.Join(words, " "))
}

// Role returns the role that a word such as "master" or "agent" means. It returns other text unchanged.
func Role(text string) member.Role {
	if entry, err := parseEntry([]string{"a", text}); err == nil && entry.Role != member.NoRole {
		return entry.Role
	}
	return member.Role(text)
}

func parseEntry(words []string) (Entry, error) {
	entry := Entry{Name: words[0]}
	controlPlane, worker, err := parseRole(strings.Join(words[1:], " "))
	switch {
	case err != nil:
		return entry, fmt.Errorf("%s: expected HOSTNAME, optionally followed by control-plane or worker; for other columns, start the file with a header such as name,address,role", quote(strings.Join(words, " ")))
	case !Hostname.MatchString(entry.Name):
		return entry, fmt.Errorf("%s is not a valid hostname: use letters, digits, hyphens and dots", quote(entry.Name))
	case controlPlane && !worker:
		entry.Role = member.ControlPlane
	case worker && !controlPlane:
		entry.Role = member.Worker
	}
	return entry, nil
}
