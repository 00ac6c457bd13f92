package directory

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// planVersion is the version of the plan file's format.
const planVersion = 1

// Plan tells muster-directory.service how to start. The agent writes it to
// layout.DirectoryPlan before it starts the unit. It grants nothing: with
// Bootstrap set the service reads the election state, or the Lease, by itself. Neither
// Bootstrap nor Peers is enough where the server's own copy is complete.
type Plan struct {
	Version    int              `json:"version"`
	Epoch      uint64           `json:"epoch"`      // of the decree
	Generation uint64           `json:"generation"` // 0 for the first directory of an epoch
	CAHash     string           `json:"caHash"`     // sha256:…, from the decree
	Address    netip.AddrPort   `json:"address"`    // this server's private address, port 9763
	Bootstrap  bool             `json:"bootstrap"`  // this server holds GO, or the Lease of a generation above 0
	Peers      []netip.AddrPort `json:"peers"`      // the directories of the control planes; may include this one
}

// ParsePlan decodes a plan strictly: an unknown key, a second document, another
// version or a value that cannot be is an error. All problems of the values are
// reported at once.
func ParsePlan(data []byte) (Plan, error) {
	var p Plan
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(&p); err != nil {
		return Plan{}, fmt.Errorf("directory plan: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return Plan{}, errors.New("directory plan: more than one JSON document")
	}
	if err := p.validate(); err != nil {
		return Plan{}, err
	}
	return p, nil
}

// Marshal encodes a plan, with the version set, after the checks of ParsePlan.
func (p Plan) Marshal() ([]byte, error) {
	p.Version = planVersion
	if p.Peers == nil {
		p.Peers = []netip.AddrPort{}
	}
	if err := p.validate(); err != nil {
		return nil, err
	}
	data, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("directory plan: %w", err)
	}
	return append(data, '\n'), nil
}

// Names says whether two plans are for the same directory.
func (p Plan) Names(q Plan) bool {
	return p.Epoch == q.Epoch && p.Generation == q.Generation && p.CAHash == q.CAHash && p.Address == q.Address
}

func (p Plan) validate() error {
	if p.Version != planVersion {
		return fmt.Errorf("directory plan: version %d, but this binary supports version %d; the agent and the directory must run the same binary", p.Version, planVersion)
	}
	var wrong []string
	if !validHash(p.CAHash) {
		wrong = append(wrong, fmt.Sprintf("caHash %q must be sha256: followed by 64 hex digits", p.CAHash))
	}
	if !usable(p.Address) {
		wrong = append(wrong, fmt.Sprintf("address %q is not an address of this server with a port", p.Address))
	}
	seen := map[netip.AddrPort]bool{}
	for _, peer := range p.Peers {
		switch {
		case !usable(peer):
			wrong = append(wrong, fmt.Sprintf("peer %q is not an address with a port", peer))
		case seen[peer]:
			wrong = append(wrong, fmt.Sprintf("peer %s is listed twice", peer))
		}
		seen[peer] = true
	}
	if len(wrong) > 0 {
		return fmt.Errorf("directory plan: %s", strings.Join(wrong, "; "))
	}
	return nil
}

func usable(a netip.AddrPort) bool {
	return a.IsValid() && a.Port() != 0 && !a.Addr().IsUnspecified() && !a.Addr().IsMulticast()
}

// entry is a name in the directory of all databases, and in it epoch and
// generation.
var entry = regexp.MustCompile(`^e([0-9]+)-g([0-9]+)(\.new|\.lock)?$`)

// Latest returns the highest generation of an epoch that this server has begun to
// run, below root; 0 when there is none. A server that learned of a generation
// never goes back to a lower one.
func Latest(root string, epoch uint64) (uint64, error) {
	var latest uint64
	err := eachEntry(root, func(_ string, e, g uint64) error {
		if e == epoch {
			latest = max(latest, g)
		}
		return nil
	})
	return latest, err
}

// Complete says whether Dir holds a database that was complete once, so that no
// right is needed.
func (c Config) Complete() (bool, error) {
	return present(filepath.Join(c.Dir, formedFile))
}

// dropOlder removes the files of lower generations: what they held is in this one,
// or void. The marks that they were made stay.
func dropOlder(c Config) error {
	root := filepath.Dir(c.Dir)
	return eachEntry(root, func(name string, e, g uint64) error {
		if e != c.Epoch || g >= c.Generation {
			return nil
		}
		if err := os.RemoveAll(filepath.Join(root, name)); err != nil {
			return fmt.Errorf("removing an older generation: %w", err)
		}
		return nil
	})
}

func eachEntry(root string, do func(name string, epoch, generation uint64) error) error {
	list, err := os.ReadDir(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("listing directory generations: %w", err)
	}
	for _, one := range list {
		m := entry.FindStringSubmatch(one.Name())
		if m == nil {
			continue
		}
		epoch, err1 := strconv.ParseUint(m[1], 10, 64)
		generation, err2 := strconv.ParseUint(m[2], 10, 64)
		if err1 != nil || err2 != nil {
			continue // not a name that DataDir makes
		}
		if err := do(one.Name(), epoch, generation); err != nil {
			return err
		}
	}
	return nil
}
