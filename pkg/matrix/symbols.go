package matrix

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/member"
)

// OK is the symbol for a path that works.
const OK = '.'

// Symbols for paths without a result.
const (
	notProbed = ' '
	self      = '='
	skipped   = '-'
	undecided = '!'
	silent    = '?'
	tooOld    = 'o'
	noPod     = 'P'
)

// Key is an entry of the legend.
type Key struct {
	Symbol  byte
	Meaning string
}

var keys = []Key{
	{OK, "ok"},
	{'>', "request lost"},
	{'<', "reply lost"},
	{'X', "no reply"},
	{'R', "rejected"},
	{'E', "error response"},
	{'L', "only large packets fail"},
	{'T', "only TCP fails"},
	{'U', "only UDP fails"},
	{'~', "fails intermittently"},
	{undecided, "no verdict"},
	{noPod, "no probe pod"},
	{skipped, "skipped"},
	{silent, "server did not respond"},
	{tooOld, "agent too old to probe"},
	{self, "same server"},
}

var (
	byPart    = map[member.Affected]byte{member.OnlyLarge: 'L', member.OnlyTCP: 'T', member.OnlyUDP: 'U', member.OnlySome: '~'}
	byFailure = map[member.Failure]byte{member.RequestLost: '>', member.ReplyLost: '<', member.Rejected: 'R', member.BadAnswer: 'E'}
)

// Fails reports whether a symbol stands for a probe that failed.
func Fails(symbol byte) bool { return strings.IndexByte("><XRELTU~", symbol) >= 0 }

func symbolOf(p member.Probe) byte {
	switch {
	case p.Failure != "":
		return cmp.Or(byPart[p.Only], byFailure[p.Failure], 'X')
	case p.Undecided:
		return undecided
	case p.Skipped:
		return skipped
	}
	return OK
}

// worse merges two results for one cell, such as those for IPv4 and IPv6.
func worse(old, next byte) byte {
	if Fails(old) || old == undecided && !Fails(next) || next == skipped && old != notProbed {
		return old
	}
	return next
}

// Legend explains the symbols that the matrix uses. A blank cell was not probed.
func (m Matrix) Legend() []Key {
	return slices.DeleteFunc(slices.Clone(keys), func(k Key) bool {
		return !slices.ContainsFunc(m, func(r Row) bool {
			return strings.IndexByte(r.Pods, k.Symbol) >= 0 || strings.IndexByte(r.Others, k.Symbol) >= 0
		})
	})
}
