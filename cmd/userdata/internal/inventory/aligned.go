package inventory

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// phrase matches a cell of an aligned table, which can contain single spaces.
var phrase = regexp.MustCompile(`\S+( \S+)*`)

// phrases returns the cells of a line, and the position of each in characters.
func phrases(line string) (cells []string, starts []int) {
	offset, position := 0, 0
	for _, at := range phrase.FindAllStringIndex(line, maxColumns) {
		offset, position = at[0], position+utf8.RuneCountInString(line[offset:at[0]])
		cells, starts = append(cells, line[at[0]:at[1]]), append(starts, position)
	}
	return cells, starts
}

// alignedCandidates is candidates for columns that spaces separate, as kubectl prints them. Each
// row is one cell until splitAligned is called.
func alignedCandidates(file string, text []byte) (tables []table) {
	var lines []row
	for i, line := range strings.Split(string(text), "\n") {
		if line, _, _ = strings.Cut(line, "#"); !isBlank(strings.Fields(line)) {
			lines = append(lines, row{i + 1, []string{line}})
		}
	}
	for i, r := range lines[:min(len(lines), maxTitle)] {
		t := table{file: file, separator: ' ', header: r, rows: lines[i+1:]}
		t.header.cells, t.starts = phrases(r.cells[0])
		t.columns = findColumns(t.header)
		words := row{r.number, strings.Fields(r.cells[0])}
		if len(t.columns) < 2 && len(words.cells) <= maxColumns {
			t.header, t.columns, t.starts = words, findColumns(words), nil
		}
		tables = append(tables, t)
	}
	return tables
}

func (t *table) splitAligned() {
	var rows []row
	for _, r := range t.rows {
		rows = append(rows, row{r.number, t.alignedCells(r.cells[0])})
	}
	t.rows = rows
}

// alignedCells uses the positions of the headings if it can, because only they show an empty cell.
func (t *table) alignedCells(line string) []string {
	found, starts := phrases(line)
	var cells []string
	for i, start := range starts {
		column, aligned := slices.BinarySearch(t.starts, start)
		switch {
		case !aligned && len(found) == len(t.header.cells):
			return found
		case !aligned || column > maxAligned:
			return strings.Fields(line)
		}
		cells = append(append(cells, make([]string, column-len(cells))...), found[i])
	}
	return cells
}

// maxAligned bounds the empty cells that a short line can imply.
const maxAligned = 100
