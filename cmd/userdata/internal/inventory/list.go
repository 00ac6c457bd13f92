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
	// Warnings describe the skipped lines that could have been servers.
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
	lines := plainRows(text)
	t, err := findListTable(file, text, lines)
	if err != nil {
		return List{}, err
	}
	rows := list.belowHeader(t, lines)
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
			return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || strings.ContainsRune(`,;|"'`, r)
		})
		if len(words) > 0 && !strings.HasPrefix(line, "sep=") {
			rows = append(rows, row{number, words})
		}
	}
	return rows
}

func uncommented(text string) string {
	text, _, _ = strings.Cut(text, "#")
	return strings.TrimSpace(text)
}

// findListTable looks for the most certain header first, because a title can be "Servers", and a
// server can be named "node". The table has no columns if the list has no header.
func findListTable(file string, text []byte, lines []row) (table, error) {
	firstServer := slices.IndexFunc(lines, func(r row) bool { _, err := parseEntry(r.cells); return err == nil })
	tables := slices.DeleteFunc(candidates(file, text, separators+" "), func(t table) bool {
		first := t.header.cells[0] // a lone # heads a column of row numbers
		comment := strings.HasPrefix(first, "#") && (first != "#" || t.separator == ' ')
		return !t.has(nameField) || comment || t.separator == ' ' && len(t.columns) == 1 || slices.ContainsFunc(t.header.cells[1:], isRoleValue)
	})
	for _, isHeader := range []func(table) bool{
		func(t table) bool { return len(t.columns) > 1 },
		func(t table) bool { return t.hasCertainHeading() },
		func(t table) bool { return firstServer < 0 || t.header.number <= lines[firstServer].number },
	} {
		if i := slices.IndexFunc(tables, isHeader); i >= 0 {
			err := tables[i].complete()
			return tables[i], err
		}
	}
	return table{file: file}, nil
}

// hasCertainHeading reports whether the heading of the name column is unlikely to be a server's name.
func (t *table) hasCertainHeading() bool {
	heading := normaliseHeading(t.cell(t.header, nameField))
	return strings.Contains(heading, "name") || heading == "fqdn"
}

func isRoleValue(cell string) bool {
	controlPlane, worker, _ := parseRole(uncommented(cell))
	return (controlPlane || worker) && normalise(cell) != "node" // also a heading
}

// belowHeader returns the name and the role of each row below the title and the header.
func (l *List) belowHeader(t table, lines []row) (rows []row) {
	if !t.has(nameField) && len(lines) > 1 && isTitle(lines[0].cells) {
		l.Warnings = append(l.Warnings, fmt.Sprintf("%s:%d: skipping %s as a title", t.file, lines[0].number, quote(strings.Join(lines[0].cells, " "))))
		return lines[1:]
	}
	var header []string
	for len(lines) > 0 && lines[0].number <= t.header.number {
		r := lines[0]
		certain := r.number == t.header.number && t.hasCertainHeading()
		if entry, err := parseEntry(r.cells); err == nil && !certain {
			l.Warnings = append(l.Warnings, fmt.Sprintf("%s:%d: skipping %s as a title or header; if it is a server, start the file with the line Hostname", t.file, r.number, quote(entry.Name)))
		}
		header, lines = r.cells, lines[1:]
	}
	if !t.has(nameField) || strings.Join(t.header.cells[1:], "") == "" {
		return slices.DeleteFunc(lines, func(r row) bool { return slices.Equal(r.cells, header) })
	}
	for _, r := range t.rows {
		rows = append(rows, row{r.number, []string{uncommented(t.cell(r, nameField)), uncommented(t.optional(r, roleField))}})
	}
	return rows
}

// isTitle tells "Rack 7" and "servers of the lab" from a server with a mistyped role, such as "cp1 wroker".
func isTitle(words []string) bool {
	_, err := parseEntry(words)
	return err != nil && len(words) > 1 && !slices.ContainsFunc(words, isRoleValue) &&
		!strings.ContainsAny(words[0], "0123456789.") && (len(words) > 2 || words[0] != strings.ToLower(words[0]))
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
