package directory

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/name"
)

// validClaim says what is wrong with a claim.
func validClaim(c member.Claim) error {
	var wrong []string
	inst := name.CheckInstance(c.Inst)
	hw := name.CheckHardware(c.HW)
	_, node := name.ParseNode(c.Name)
	for _, err := range []error{inst, hw, node} {
		if err != nil {
			wrong = append(wrong, err.Error())
		}
	}
	// 4in6 is another way to write an address, by which nobody would find it.
	if a := c.Address; !a.IsValid() || a.IsUnspecified() || a.IsMulticast() || a.Is4In6() || a.Zone() != "" {
		wrong = append(wrong, fmt.Sprintf("address %q is not a valid server address", a))
	}
	if c.ControlPlanes < 1 {
		wrong = append(wrong, fmt.Sprintf("control plane count %d must be at least 1", c.ControlPlanes))
	}
	if c.Expect < 0 {
		wrong = append(wrong, fmt.Sprintf("expected server count %d must be at least 1, or 0 for no limit", c.Expect))
	}
	if len(wrong) > 0 {
		return fmt.Errorf("%w: %s", ErrInvalid, strings.Join(wrong, "; "))
	}
	return nil
}

// Node is one node of the database itself.
type Node struct {
	Address string `json:"address"`
	Role    string `json:"role"` // voter, stand-by or spare; a spare holds no data
	Leader  bool   `json:"leader"`
}

// store is the operations on the database. Each is one conditional write that
// also checks, in the same statement, that the database is the decree's: a node
// that was wiped can for a moment answer for an empty one.
type store struct {
	db    *sql.DB
	want  decree
	nodes func(context.Context) ([]Node, error)
	learn func([]row) // told all rows whenever they were read

	self     string                 // this instance
	replicas replicas               // the nodes of the database, for Remove
	cut      func([]member.Revoked) // told the revoked instances whenever they were read

	mu    sync.Mutex
	watch watch            // of the join lock's beat
	now   func() time.Time // with a monotonic reading
}

// isTrue holds of a row of meta that is the decree's; its parameters are ?1 to
// ?3: epoch, generation, CA hash.
const isTrue = `meta.id = 1 AND meta.epoch = ?1 AND meta.generation = ?2 AND meta.ca_hash = ?3`

func (s *store) args(more ...any) []any {
	return append([]any{int64(s.want.epoch), int64(s.want.generation), s.want.caHash}, more...)
}

// kept is 1 while the holder of GO has not come: its place is counted, so that it
// finds it free whenever it comes. It is not kept after it was removed, nor in a
// later generation, which knows no GO.
const kept = `(?2 = 0 AND NOT EXISTS (SELECT 1 FROM member WHERE first = 1) AND NOT EXISTS (SELECT 1 FROM revoked WHERE first = 1))`

// places is K: that of the cluster's spec, and until it is here that of the claim.
const places = `coalesce((SELECT control_planes FROM spec), ?10)`

// claimStatement inserts a row unless the instance, the name or the first place
// is there already, the instance was removed, or the server is one too many.
// Servers that were approved or joined a formed cluster are none of the expected
// ones: they take no place from a founding server that comes late.
const claimStatement = `
INSERT INTO member (inst, hw, name, address, role, first, phase, detail, epoch, expected)
SELECT ?4, ?5, ?6, ?7,
       CASE WHEN ?8 = 1 THEN 'control-plane'
            WHEN ?9 = 1 AND (SELECT count(*) FROM member WHERE role = 'control-plane') + ` + kept + ` < ` + places + `
            THEN 'control-plane' ELSE 'worker' END,
       ?8, ?11, '', meta.epoch, NOT (?12 = 0 OR EXISTS (SELECT 1 FROM approval WHERE hw = ?5))
FROM meta WHERE ` + isTrue + ` AND NOT EXISTS (SELECT 1 FROM revoked WHERE inst = ?4)
AND (?8 = 1 OR ?12 = 0 OR (SELECT count(DISTINCT hw) FROM member WHERE expected = 1) + ` + kept + ` < ?12
     OR EXISTS (SELECT 1 FROM member WHERE hw = ?5) OR EXISTS (SELECT 1 FROM approval WHERE hw = ?5))
ON CONFLICT DO NOTHING`

// ClaimRole gives the instance a row and returns its role, or the role that it
// has. At most K instances get member.ControlPlane.
func (s *store) ClaimRole(ctx context.Context, c member.Claim) (member.Role, error) {
	if err := validClaim(c); err != nil {
		return member.NoRole, err
	}
	var role member.Role
	err := retry(ctx, "assigning a role to "+c.Name, func(ctx context.Context) error {
		if err := s.mayClaim(ctx, c); err != nil {
			return err
		}
		// A worker's row gives nothing that a claim does not give anybody; that of a
		// control plane is for Kubernetes to say.
		known := member.Record{Inst: c.Inst, HW: c.HW, Name: c.Name, Address: c.Address, Role: member.Worker}
		if err := s.adopt(ctx, s.db, known); err != nil {
			return err
		}
		if _, err := s.db.ExecContext(ctx, claimStatement, s.args(c.Inst, c.HW, c.Name, c.Address.String(),
			number(c.First), number(c.Eligible), int64(c.ControlPlanes), string(member.Enrolling), int64(c.Expect))...); err != nil {
			return err
		}
		rows, err := s.rows(ctx)
		if err != nil {
			return err
		}
		s.learn(rows)
		if role, err = claimed(rows, c); errors.Is(err, ErrFalse) || errors.Is(err, ErrSurplus) {
			if revoked := s.isRevoked(ctx, c.Inst); revoked != nil {
				err = revoked
			}
		}
		return err
	})
	return role, err
}

// mayClaim refuses a name that is the id of an instance, for which people would take it,
// and an instance that nobody can be.
func (s *store) mayClaim(ctx context.Context, c member.Claim) error {
	if err := s.notUnknown(ctx, c.Inst, c.HW); err != nil {
		return err
	}
	if err := name.CheckInstance(c.Name); err != nil {
		return nil
	}
	var instance bool
	err := s.db.QueryRowContext(ctx, `SELECT EXISTS (SELECT 1 FROM member WHERE inst = ?1) OR EXISTS (SELECT 1 FROM enrolment WHERE inst = ?1)
		OR EXISTS (SELECT 1 FROM revoked WHERE inst = ?1)`, c.Name).Scan(&instance)
	if err == nil && instance {
		err = fmt.Errorf("%w: %q is an instance ID; change the server's hostname", ErrNameTaken, c.Name)
	}
	return err
}

// claimed finds the answer to a claim in the rows after the insertion.
func claimed(rows []row, c member.Claim) (member.Role, error) {
	for _, r := range rows {
		if r.Inst == c.Inst && r.Name != c.Name {
			return member.NoRole, fmt.Errorf("%w: instance %s is registered as %q, but is now named %q; restore the server's previous hostname",
				ErrInvalid, c.Inst, r.Name, c.Name)
		}
		if r.Inst == c.Inst && c.First && !r.first {
			return member.NoRole, fmt.Errorf("%w: instance %s is already registered, but not as the first control plane", ErrFirstTaken, c.Inst)
		}
		if r.Inst == c.Inst {
			return r.Role, nil
		}
	}
	for _, r := range rows {
		if r.Name == c.Name {
			hint := "two servers have the same hostname: rename one of them"
			if r.HW == c.HW {
				hint = "this hardware was reinstalled and its previous instance is still a member: run `bootstrap replace` on a control plane to replace it, or change the server's hostname"
			}
			return member.NoRole, fmt.Errorf("%w: %q belongs to instance %s at %s; %s", ErrNameTaken, c.Name, r.Inst, r.Address, hint)
		}
	}
	for _, r := range rows {
		if r.first && c.First {
			return member.NoRole, fmt.Errorf("%w: node %q, instance %s", ErrFirstTaken, r.Name, r.Inst)
		}
	}
	if err := surplus(rows, c); err != nil {
		return member.NoRole, err
	}
	return member.NoRole, fmt.Errorf("%w: the directory has no entry for %q", ErrFalse, c.Name)
}

// Members returns all rows, control planes first, each group by name.
func (s *store) Members(ctx context.Context) ([]member.Member, error) {
	out := []member.Member{}
	err := retry(ctx, "reading the members", func(ctx context.Context) error {
		rows, err := s.rows(ctx)
		if err == nil {
			s.learn(rows)
		}
		out = out[:0]
		for _, r := range rows {
			out = append(out, r.Member)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// row is a row of member.
type row struct {
	member.Member
	first, expected bool
}

// rows reads all members; no row of meta that is true is ErrFalse.
func (s *store) rows(ctx context.Context) ([]row, error) {
	result, err := s.db.QueryContext(ctx, `
		SELECT member.inst, member.hw, member.name, member.address, member.role, member.first, member.phase, member.detail, member.epoch, member.expected
		FROM meta LEFT JOIN member ON member.epoch = meta.epoch
		WHERE `+isTrue+` ORDER BY member.role, member.name`, s.args()...)
	if err != nil {
		return nil, err
	}
	defer result.Close() //nolint:errcheck // Err is asked below
	var out []row
	found := false
	for result.Next() {
		found = true
		var inst, hw, text, address, role, phase, detail sql.NullString
		var first, epoch, expected sql.NullInt64
		if err := result.Scan(&inst, &hw, &text, &address, &role, &first, &phase, &detail, &epoch, &expected); err != nil {
			return nil, err
		}
		if !inst.Valid {
			continue // the decree's directory, and nobody in it yet
		}
		at, _ := netip.ParseAddr(address.String) // none: one odd row must not hide the others
		out = append(out, row{first: first.Int64 == 1, expected: expected.Int64 == 1, Member: member.Member{
			Inst: inst.String, HW: hw.String, Name: member.NameOf(inst.String, text.String), Address: at, Role: member.Role(role.String),
			Phase: member.Phase(phase.String), Detail: detail.String, Epoch: uint64(epoch.Int64),
		}})
	}
	if err := result.Err(); err != nil {
		return nil, err
	}
	if !found {
		return nil, s.notTrue(ctx)
	}
	return out, nil
}

// notTrue says what the database that answers says of itself.
func (s *store) notTrue(ctx context.Context) error {
	if err := verifyMeta(ctx, s.db, s.want); err != nil {
		return err
	}
	// It was another a moment ago: a node that was wiped answered. Ask again.
	return errors.Join(sqldriver.ErrBadConn, ErrFalse)
}

// maxDetail bounds what a server may write into its row, in bytes.
const maxDetail = 1024

// SetPhase writes how far an instance is. detail is a sentence for people, at
// most 1024 bytes, and no secret.
func (s *store) SetPhase(ctx context.Context, inst string, phase member.Phase, detail string) error {
	if phase == "" || len(phase) > 64 || len(detail) > maxDetail {
		return fmt.Errorf("%w: phase %q with a detail of %d bytes; the phase is required and the detail must be at most %d bytes",
			ErrInvalid, phase, len(detail), maxDetail)
	}
	return retry(ctx, "recording the phase of "+inst, func(ctx context.Context) error {
		n, err := s.write(ctx, `UPDATE member SET phase = ?5, detail = ?6
			WHERE inst = ?4 AND hw <> ?7 AND EXISTS (SELECT 1 FROM meta WHERE `+isTrue+`)`, inst, string(phase), detail, member.UnknownHW)
		if err != nil || n == 1 {
			return err
		}
		_, err = s.find(ctx, inst)
		return err
	})
}

// Nodes returns the nodes of the database, by address.
func (s *store) Nodes(ctx context.Context) ([]Node, error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	nodes, err := s.nodes(ctx)
	if err != nil {
		return nil, fmt.Errorf("listing the directory's replicas: %w: %w", ErrUnavailable, err)
	}
	return nodes, nil
}

// find returns the row of an instance, or ErrUnknownMember. A row whose instance nobody
// knows is nobody's.
func (s *store) find(ctx context.Context, inst string) (row, error) {
	rows, err := s.rows(ctx)
	if err != nil {
		return row{}, err
	}
	for _, r := range rows {
		if r.Inst == inst && r.HW != member.UnknownHW {
			return r, nil
		}
	}
	if err := s.isRevoked(ctx, inst); err != nil {
		return row{}, err
	}
	return row{}, fmt.Errorf("%w: %s not found; it must request a role first", ErrUnknownMember, inst)
}

// write executes a statement whose first three parameters are isTrue's, and
// returns how many rows it changed.
func (s *store) write(ctx context.Context, statement string, args ...any) (int64, error) {
	result, err := s.db.ExecContext(ctx, statement, s.args(args...)...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func number(b bool) int64 {
	if b {
		return 1
	}
	return 0
}
