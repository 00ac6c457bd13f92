package inventory

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/input"
)

// field is the meaning of a column.
type field int

const (
	nameField field = iota
	addressField
	privateField
	publicField
	netmaskField
	gatewayField
	macField
	roleField
)

// headings lists the normalised headings of each field. If a file has several, the first one wins.
var headings = [...][]string{
	nameField:    {"hostname", "nodename", "name", "servername", "fqdn", "host", "node", "server", "machine", "devicename", "device", "hostnames", "names", "hosts", "nodes", "servers"},
	addressField: {"ipaddress", "ipaddresses", "ip", "ipaddr", "ipv4address", "ipv4", "primaryip", "primaryipv4", "nodeip", "address", "addresses", "addr", "ipv6address", "ipv6"},
	privateField: {"privateaddress", "privateip", "privateipaddress", "privateipv4", "internaladdress", "internalip", "lanip"},
	publicField:  {"publicaddress", "publicip", "publicipaddress", "publicipv4", "externaladdress", "externalip", "wanip"},
	netmaskField: {"netmask", "subnetmask", "mask", "prefixlength"},
	gatewayField: {"gateway", "defaultgateway", "gatewayaddress", "gatewayip", "gw"},
	macField:     {"macaddress", "mac", "macaddr", "macaddresses", "hardwareaddress", "hwaddress", "hwaddr", "physicaladdress", "ethernetaddress"},
	roleField:    {"kubernetesrole", "k8srole", "noderole", "role", "roles", "serverrole", "nodetype"},
}

// row has trimmed cells. Its number is the one that a spreadsheet shows.
type row struct {
	number int
	cells  []string
}

type table struct {
	file      string
	separator rune
	header    row
	columns   map[field]int
	ignored   []string // labels of the columns that have no field
	starts    []int    // the position of each heading, if spaces separate the columns
	rows      []row
	syntax    error // the first one with this separator
}

const (
	separators = ",;\t|"
	maxRows    = 10_000
	maxColumns = 16_384 // as in Excel
	maxTitle   = 100    // rows above the header
)

func readText(file string, r io.Reader) ([]byte, error) {
	data, err := input.Read(file, r, input.MaxDocument)
	if err != nil {
		return nil, err
	}
	text := cluster.Text(data)
	if bytes.HasPrefix(text, []byte("PK\x03\x04")) || bytes.IndexByte(text, 0) >= 0 {
		return nil, fmt.Errorf("%s is not a text file; export the spreadsheet as CSV", file)
	}
	text = bytes.TrimRight(text, separators+" \n") // spreadsheets export formatted rows that are empty
	if bytes.Count(text, []byte("\n")) >= maxRows {
		return nil, fmt.Errorf("%s %w of %d lines; export only the rows that describe the servers", file, input.ErrTooLarge, maxRows)
	}
	return text, nil
}

func readTable(file string, r io.Reader) (table, error) {
	text, err := readText(file, r)
	if err != nil {
		return table{}, err
	}
	for _, t := range candidates(file, text) {
		if t.has(nameField) && t.has(t.mainAddress()) {
			err := t.complete()
			return t, err
		}
	}
	return table{}, fmt.Errorf("%s has no header row with columns for the name and the address; start the file with a row such as name,address,mac,role", file)
}

// candidates returns a table for each separator and each row that could be the header. Rows above the
// header, such as a title or Excel's "sep=;", are skipped.
func candidates(file string, text []byte) (tables []table) {
	for _, separator := range separators {
		rows, err := readRows(text, separator)
		for i, r := range rows[:min(len(rows), maxTitle)] {
			if len(r.cells) <= maxColumns {
				tables = append(tables, table{file: file, separator: separator, header: r, columns: findColumns(r), rows: rows[i+1:], syntax: err})
			}
		}
	}
	return append(tables, alignedCandidates(file, text)...)
}

// complete validates the chosen candidate, and removes comments and repeated headers from its rows.
func (t *table) complete() error {
	if t.syntax != nil {
		return fmt.Errorf("%s: %w", t.file, t.syntax)
	}
	if t.separator == ' ' {
		t.splitAligned()
	}
	t.rows = slices.DeleteFunc(t.rows, func(r row) bool {
		numbered := strings.Trim(r.cells[0], "#0123456789") == "" && t.columns[nameField] > 0
		return strings.HasPrefix(r.cells[0], "#") && !numbered || slices.Equal(r.cells, t.header.cells)
	})
	return t.checkHeader()
}

// readRows returns the rows that are not blank, and the first syntax error.
func readRows(text []byte, separator rune) (rows []row, first error) {
	r := csv.NewReader(bytes.NewReader(text))
	r.Comma, r.FieldsPerRecord = separator, -1
	r.TrimLeadingSpace = separator != '\t' // it would also remove the tabs of empty cells
	breaks := 0                            // line breaks inside cells, which do not start a row
	for {
		cells, err := r.Read()
		if errors.Is(err, io.EOF) {
			return rows, first
		}
		// Lenient parsing is not an option: an unclosed quote would hide all the servers after it.
		if syntax := (*csv.ParseError)(nil); errors.As(err, &syntax) {
			if first == nil {
				first = fmt.Errorf(`row %d, column %s: misplaced or unclosed quote; put the whole cell in quotes, and write "" for a quote inside it`, syntax.StartLine-breaks, letters(len(cells)))
			}
			continue
		}
		line, _ := r.FieldPos(0)
		number := line - breaks
		for i, cell := range cells {
			breaks += strings.Count(cell, "\n")
			cells[i] = strings.TrimFunc(cell, func(r rune) bool {
				return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || strings.ContainsRune("'`*", r)
			})
		}
		if !isBlank(cells) {
			rows = append(rows, row{number, cells})
		}
	}
}

// isBlank reports whether a row is empty or a horizontal rule, as below the header of a Markdown table.
func isBlank(cells []string) bool { return strings.Trim(strings.Join(cells, ""), "-=+:| ") == "" }

func findColumns(header row) map[field]int {
	var names []string
	for _, cell := range header.cells {
		names = append(names, normaliseHeading(cell))
	}
	columns := map[field]int{}
	for f, synonyms := range headings {
		for _, synonym := range synonyms {
			if i := slices.Index(names, synonym); i >= 0 {
				columns[field(f)] = i
				break
			}
		}
	}
	return columns
}

// normaliseHeading also removes a remark, as in "MAC (eth0)". The remark is kept if it names a
// management controller, whose addresses are not the server's.
func normaliseHeading(cell string) string {
	heading, remark, _ := strings.Cut(strings.ToLower(cell), "(")
	if slices.ContainsFunc([]string{"bmc", "ipmi", "ilo", "drac", "oob", "mgmt", "management"}, func(s string) bool { return strings.Contains(remark, s) }) {
		return normalise(cell)
	}
	return normalise(heading)
}

// checkHeader rejects ambiguous headings, and records the columns that are not used.
func (t *table) checkHeader() error {
	for i, cell := range t.header.cells {
		used := false
		for _, j := range t.columns {
			used = used || i == j
			if i != j && normaliseHeading(cell) == normaliseHeading(t.header.cells[j]) {
				return fmt.Errorf("%s: row %d: columns %s and %s have the same meaning; rename or remove one of them", t.file, t.header.number, t.header.label(j), t.header.label(i))
			}
		}
		if !used && cell != "" {
			t.ignored = append(t.ignored, t.header.label(i))
		}
	}
	return nil
}

func (t *table) has(f field) bool {
	_, ok := t.columns[f]
	return ok
}

// mainAddress returns the column in which a server's private address is expected.
func (t *table) mainAddress() field {
	for _, f := range []field{privateField, addressField} {
		if t.has(f) {
			return f
		}
	}
	return publicField
}

func (t *table) cell(r row, f field) string {
	if i, ok := t.columns[f]; ok && i < len(r.cells) {
		return r.cells[i]
	}
	return ""
}

// optional is like cell, but treats the usual placeholders as empty.
func (t *table) optional(r row, f field) string {
	text := t.cell(r, f)
	if slices.Contains([]string{"", "na", "none", "null"}, normalise(text)) {
		return ""
	}
	return text
}

// label names a column of the header, such as B ("IP address").
func (r row) label(column int) string {
	return letters(column) + " (" + quote(r.cells[column]) + ")"
}

// letters returns a spreadsheet's name for a column: A for 0, AA for 26.
func letters(column int) string {
	last := string(rune('A' + column%26))
	if column < 26 {
		return last
	}
	return letters(column/26-1) + last
}
