package directory

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/member"
	"github.com/mustermetal/muster/pkg/name"
)

// bindStatement remembers the first key of an instance and no other, and none of
// one that was removed.
const bindStatement = `
INSERT INTO enrolment (inst, hw, key, epoch)
SELECT ?4, ?5, ?6, meta.epoch FROM meta WHERE ` + isTrue + ` AND NOT EXISTS (SELECT 1 FROM revoked WHERE inst = ?4) ON CONFLICT DO NOTHING`

// BindKey binds an instance to the hash of its public key before a certificate
// is signed for it. Whoever has the user-data can sign itself an enrolment
// certificate in any instance's name; the key is what it cannot copy. A row is
// never changed, so the same call may be repeated after its answer was lost.
func (s *store) BindKey(ctx context.Context, inst, hw, keyHash string) error {
	if !validHex(inst, 32) || !validHex(hw, 32) || !validHash(keyHash) {
		return fmt.Errorf("%w: instance %q and hardware ID %q must have 32 hex digits, and key %q must be sha256: followed by 64 hex digits",
			ErrInvalid, inst, hw, keyHash)
	}
	return retry(ctx, "recording the key of "+inst, func(ctx context.Context) error {
		if err := s.notUnknown(ctx, inst, hw); err != nil {
			return err
		}
		n, err := s.write(ctx, bindStatement, inst, hw, keyHash)
		if err != nil || n == 1 {
			return err
		}
		if err := s.isRevoked(ctx, inst); err != nil {
			return err
		}
		var bound string
		err = s.db.QueryRowContext(ctx, `SELECT enrolment.key FROM enrolment, meta WHERE enrolment.inst = ?4 AND `+isTrue, s.args(inst)...).Scan(&bound)
		switch {
		case errors.Is(err, sql.ErrNoRows):
			return s.notTrue(ctx)
		case err == nil && bound != keyHash:
			return fmt.Errorf("%w: instance %s is bound to key %s, but the request has key %s", ErrKeyTaken, inst, bound, keyHash)
		}
		return err
	})
}

// notUnknown refuses an instance that stands for a node whose own instance nobody knows,
// or would after a loss of the directory. Anybody can compute it, and whoever had a
// certificate for it would have that node's place.
func (s *store) notUnknown(ctx context.Context, inst, hw string) error {
	if hw == member.UnknownHW {
		return fmt.Errorf("%w: hardware ID %s does not belong to any server", ErrInvalid, hw)
	}
	rows, err := s.rows(ctx)
	for _, r := range rows {
		if inst == member.UnknownInst(r.Name) {
			return fmt.Errorf("%w: instance %s is a placeholder for node %s, whose instance is unknown, and cannot be used by a server", ErrInvalid, inst, r.Name)
		}
	}
	return err
}

// Approve lets servers of this hardware have a row when the cluster has all that
// it expects. It may be repeated.
func (s *store) Approve(ctx context.Context, hw string) error {
	if err := name.CheckHardware(hw); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return retry(ctx, "approving hardware ID "+hw, func(ctx context.Context) error {
		n, err := s.write(ctx, `INSERT INTO approval (hw, epoch) SELECT ?4, meta.epoch FROM meta WHERE `+isTrue+` ON CONFLICT DO NOTHING`, hw)
		if err != nil || n == 1 {
			return err
		}
		_, err = s.rows(ctx) // approved before, or the database is not the decree's
		return err
	})
}

// surplus says that a claim got no row because it would be of one server more
// than expected, or nil.
func surplus(rows []row, c member.Claim) error {
	var names, hardware []string
	first := false
	for _, r := range rows {
		first = first || r.first
		if !r.expected {
			continue
		}
		names = append(names, r.Name)
		if !slices.Contains(hardware, r.HW) {
			hardware = append(hardware, r.HW)
		}
	}
	full := len(hardware) >= c.Expect || !first && len(hardware) >= c.Expect-1
	if c.Expect == 0 || c.First || !full || slices.ContainsFunc(rows, func(r row) bool { return r.HW == c.HW }) {
		return nil
	}
	const told = 8 // names, in a sentence that a console shows
	if more := len(names) - told; more > 0 {
		names = append(names[:told:told], fmt.Sprintf("and %d more", more))
	}
	return fmt.Errorf("%w: this cluster expects %d servers and already has %d (%s); to admit %s (hardware %s), run `bootstrap approve %s` on a control plane; otherwise power it off",
		ErrSurplus, c.Expect, len(hardware), strings.Join(names, ", "), c.Name, c.HW, c.HW)
}
