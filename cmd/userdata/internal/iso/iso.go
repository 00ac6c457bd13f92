// Package iso writes ISO 9660 images (ECMA-119) that have one directory and Joliet file names.
//
// The Go libraries for this format either omit long file names or record the current time, and
// user-data must be reproducible.
package iso

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
)

const sector = 2048

// The layout, in sectors. The image has two trees that share the files' data: the primary tree with
// upper-case names, and the Joliet tree, which Linux prefers.
const (
	descriptors = 16 // primary, Joliet, terminator
	pathTables  = 19 // little-endian and big-endian, for each tree
	roots       = 23 // one for each tree
	firstFile   = 25
	// padding keeps read-ahead on an optical drive from failing at the end of the last file.
	padding = 150
)

// validName is a name that fits both trees.
var validName = regexp.MustCompile(`^[a-z0-9_-]{1,30}$`)

// extent is the place of a file in the image.
type extent struct{ start, size int }

// Write writes an image with a volume label and files by name. The output depends only on the
// arguments.
func Write(w io.Writer, label string, files map[string][]byte) error {
	names := slices.Sorted(maps.Keys(files))
	extents := map[string]extent{}
	end := firstFile
	for _, name := range names {
		if !validName.MatchString(name) || int64(len(files[name])) > math.MaxUint32 {
			return fmt.Errorf("cannot add file %q (%d bytes) to the ISO image", name, len(files[name]))
		}
		extents[name] = extent{end, len(files[name])}
		end += (len(files[name]) + sector - 1) / sector
	}
	head := make([]byte, firstFile*sector)
	for _, t := range []tree{primary, joliet} {
		directory := t.directory(extents)
		if len(directory) > sector {
			return fmt.Errorf("too many files for the ISO image: %d", len(files))
		}
		copy(head[t.root().start*sector:], directory)
		t.describe(head, label, end+padding)
	}
	copy(head[(descriptors+2)*sector:], "\xffCD001\x01")
	parts := [][]byte{head}
	for _, name := range names {
		parts = append(parts, files[name], make([]byte, -len(files[name])&(sector-1)))
	}
	for _, part := range append(parts, make([]byte, padding*sector)) {
		if _, err := w.Write(part); err != nil {
			return err
		}
	}
	return nil
}

type tree int

const (
	primary tree = iota
	joliet
)

func (t tree) root() extent { return extent{roots + int(t), sector} }

// text encodes ASCII text, which Joliet stores as big-endian UCS-2.
func (t tree) text(s string) (out []byte) {
	for _, c := range []byte(s) {
		if t == joliet {
			out = append(out, 0)
		}
		out = append(out, c)
	}
	return out
}

func (t tree) fileID(name string) string {
	if t == primary {
		name = strings.ToUpper(strings.ReplaceAll(name, "-", "_")) + ".;1"
	}
	return string(t.text(name))
}

// directory returns the records of the root directory, sorted by identifier (section 9.3).
func (t tree) directory(files map[string]extent) []byte {
	out := slices.Concat(record("\x00", t.root(), true), record("\x01", t.root(), true))
	byID := func(a, b string) int { return strings.Compare(t.fileID(a), t.fileID(b)) }
	for _, name := range slices.SortedFunc(maps.Keys(files), byID) {
		out = append(out, record(t.fileID(name), files[name], false)...)
	}
	return out
}

// recordHead is the size of a directory record without its identifier.
const recordHead = 33

// record returns a directory record (section 9.1).
func record(id string, at extent, directory bool) []byte {
	r := make([]byte, (recordHead+len(id)+1)&^1)
	r[0] = byte(len(r))
	both32(r[2:], at.start)
	both32(r[10:], at.size)
	copy(r[18:], []byte{100, 1, 1}) // 1 January 2000
	if directory {
		r[25] = 2
	}
	both16(r[28:], 1) // volume number
	r[32] = byte(len(id))
	copy(r[recordHead:], id)
	return r
}

// describe writes the tree's volume descriptor (sections 8.4 and 8.5) and path tables (9.4).
func (t tree) describe(head []byte, label string, sectors int) {
	d := head[(descriptors+int(t))*sector:][:sector]
	d[0] = byte(1 + t)
	copy(d[1:], "CD001\x01")
	// Identifiers are padded with spaces.
	for _, field := range [][2]int{{8, 72}, {190, 702}, {702, 738}, {739, 775}, {776, 812}} {
		copy(d[field[0]:field[1]], t.text(strings.Repeat(" ", field[1]-field[0])))
	}
	if t == primary {
		copy(d[702:813], strings.Repeat(" ", 111)) // three fields with an odd length
	} else {
		copy(d[88:], "%/E") // Joliet, level 3
	}
	copy(d[40:72], t.text(label))
	both32(d[80:], sectors)
	both16(d[120:], 1) // volumes in the set
	both16(d[124:], 1) // volume number
	both16(d[128:], sector)
	const pathTableSize = 10
	both32(d[132:], pathTableSize)
	for i, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		at := pathTables + 2*int(t) + i
		order.PutUint32(d[140+8*i:], uint32(at))
		table := head[at*sector:]
		table[0] = 1 // length of the root's identifier
		order.PutUint32(table[2:], uint32(t.root().start))
		order.PutUint16(table[6:], 1) // the root is its own parent
	}
	copy(d[156:], record("\x00", t.root(), true))
	copy(d[813:], strings.Repeat("0000000000000000\x00", 4)) // four unspecified dates
	d[881] = 1                                               // file structure version
}

// both32 and both16 write a number in both byte orders.
func both32(b []byte, n int) {
	binary.LittleEndian.PutUint32(b, uint32(n))
	binary.BigEndian.PutUint32(b[4:], uint32(n))
}

func both16(b []byte, n uint16) {
	binary.LittleEndian.PutUint16(b, n)
	binary.BigEndian.PutUint16(b[2:], n)
}

// Open returns a file in an image that Write created. The error is fs.ErrNotExist if the input is
// not such an image, or does not have the file.
func Open(image io.ReaderAt, name string) (*io.SectionReader, error) {
	head := make([]byte, firstFile*sector)
	if _, err := image.ReadAt(head, 0); err != nil || !bytes.HasPrefix(head[descriptors*sector:], []byte("\x01CD001")) {
		return nil, fs.ErrNotExist
	}
	d := head[joliet.root().start*sector:]
	for ; len(d) > recordHead && d[0] > recordHead && int(d[0]) <= len(d); d = d[d[0]:] {
		if id := joliet.fileID(name); int(d[32]) == len(id) && bytes.HasPrefix(d[recordHead:], []byte(id)) {
			return io.NewSectionReader(image, int64(binary.LittleEndian.Uint32(d[2:]))*sector, int64(binary.LittleEndian.Uint32(d[10:]))), nil
		}
	}
	return nil, fs.ErrNotExist
}
