package directory

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"

	"github.com/mustermetal/muster/pkg/member"
)

// Records returns what must be kept elsewhere to make the directory again: all
// members with their keys, in the order of Members, then those that were removed.
func (s *store) Records(ctx context.Context) ([]member.Record, error) {
	out := []member.Record{}
	err := retry(ctx, "reading member records", func(ctx context.Context) error {
		rows, err := s.rows(ctx)
		if err != nil {
			return err
		}
		keys, errKeys := s.byInst(ctx, `SELECT inst, key FROM enrolment, meta WHERE 1`)
		tpms, errTPMs := s.byInst(ctx, `SELECT inst, key FROM tpm, meta WHERE 1`)
		invitations, err := s.byInst(ctx, `SELECT inst, uses FROM admission, meta WHERE way = 'invitation'`)
		if err = cmp.Or(errKeys, errTPMs, err); err != nil {
			return err
		}
		revoked, err := s.revoked(ctx)
		if err != nil {
			return err
		}
		out = out[:0]
		for _, r := range rows {
			out = append(out, member.Record{
				Inst: r.Inst, HW: r.HW, Name: r.Name, Address: r.Address, Role: r.Role, First: r.first, Key: keys[r.Inst], Extra: !r.expected,
			})
		}
		for _, r := range revoked {
			out = append(out, member.Record{Inst: r.Inst, HW: r.HW, Name: r.Name, Address: r.Address, First: r.First, Removed: true})
		}
		for i, r := range out {
			out[i].TPM, out[i].Invitation = tpms[r.Inst], invitations[r.Inst]
		}
		return nil
	})
	return out, err
}

// byInst reads a query for instances and one word about each.
func (s *store) byInst(ctx context.Context, query string) (map[string]string, error) {
	words := map[string]string{}
	return words, s.each(ctx, query+" AND "+isTrue, func(r *sql.Rows) error {
		var inst, word string
		err := r.Scan(&inst, &word)
		words[inst] = word
		return err
	})
}

// Restore gives rows to members that have none, as they were known elsewhere. It
// changes no row, but one of a node whose instance nobody knew, and brings nobody
// back who was removed. What is no record of a member is left out.
func (s *store) Restore(ctx context.Context, records []member.Record) error {
	records = wellFormed(records)
	return retry(ctx, "restoring members", func(ctx context.Context) error {
		for _, r := range records {
			r.First = r.First && r.Removed // the first place was given away with the first rows
			if err := s.insert(ctx, s.db, r); err != nil {
				return err
			}
		}
		rows, err := s.rows(ctx)
		if err == nil {
			s.learn(rows)
		}
		return err
	})
}

// wellFormed are the records that can become rows. One that cannot keeps none of the others
// out: they come from Kubernetes, where older releases wrote whatever a server said.
func wellFormed(records []member.Record) []member.Record {
	var out []member.Record
	for _, r := range records {
		r.Name = member.NameOf(r.Inst, r.Name)
		if validRecord(r) == nil {
			out = append(out, r)
		}
	}
	return out
}

// validRecord says what a record lacks.
func validRecord(r member.Record) error {
	claim := member.Claim{Inst: r.Inst, HW: r.HW, Name: r.Name, Address: r.Address, ControlPlanes: 1}
	switch err := validClaim(claim); {
	case err != nil:
		return err
	case r.Removed:
		return nil
	case r.Role != member.ControlPlane && r.Role != member.Worker:
		return fmt.Errorf("%w: unknown role %q for %s", ErrInvalid, r.Role, r.Name)
	case r.Key != "" && !validHash(r.Key):
		return fmt.Errorf("%w: key %q for %s must be sha256: followed by 64 hex digits", ErrInvalid, r.Key, r.Name)
	}
	return nil
}

// execer is a database or a transaction.
type execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

const (
	adoptStatement = `
UPDATE member SET inst = ?4, hw = ?5 WHERE name = ?6 AND role = ?7 AND address = ?8 AND inst = ?9
AND NOT EXISTS (SELECT 1 FROM member AS other WHERE other.inst = ?4) AND NOT EXISTS (SELECT 1 FROM revoked WHERE revoked.inst = ?4)
AND EXISTS (SELECT 1 FROM meta WHERE ` + isTrue + `)`

	recordStatement = `
INSERT INTO member (inst, hw, name, address, role, first, phase, detail, epoch, expected)
SELECT ?4, ?5, ?6, ?7, ?8, ?9, ?10, '', meta.epoch, ?11 FROM meta WHERE ` + isTrue + `
AND NOT EXISTS (SELECT 1 FROM revoked WHERE inst = ?4) ON CONFLICT DO NOTHING`

	removedStatement = `
INSERT INTO revoked (inst, hw, name, address, first, epoch)
SELECT ?4, ?5, ?6, ?7, ?8, meta.epoch FROM meta WHERE ` + isTrue + ` ON CONFLICT DO NOTHING`

	dropStatement = `DELETE FROM member WHERE inst = ?4 AND EXISTS (SELECT 1 FROM meta WHERE ` + isTrue + `)`
)

// insert writes one record, if neither instance nor name have a row.
func (s *store) insert(ctx context.Context, to execer, r member.Record) error {
	if err := s.insertDoor(ctx, to, r); err != nil {
		return err
	}
	if r.Removed {
		if _, err := to.ExecContext(ctx, removedStatement, s.args(r.Inst, r.HW, r.Name, r.Address.String(), number(r.First))...); err != nil {
			return err
		}
		_, err := to.ExecContext(ctx, dropStatement, s.args(r.Inst)...)
		return err
	}
	if err := s.adopt(ctx, to, r); err != nil {
		return err
	}
	phase := r.Phase
	if phase == "" {
		phase = member.Enrolling
	}
	if _, err := to.ExecContext(ctx, recordStatement, s.args(r.Inst, r.HW, r.Name, r.Address.String(), string(r.Role), number(r.First), string(phase), number(!r.Extra))...); err != nil {
		return err
	}
	if r.Key == "" {
		return nil
	}
	_, err := to.ExecContext(ctx, bindStatement, s.args(r.Inst, r.HW, r.Key)...)
	return err
}

// adopt gives the row of a node whose instance nobody knew to the instance that
// has its name, its role and its address.
func (s *store) adopt(ctx context.Context, to execer, r member.Record) error {
	_, err := to.ExecContext(ctx, adoptStatement, s.args(r.Inst, r.HW, r.Name, string(r.Role), r.Address.String(), member.UnknownInst(r.Name))...)
	return err
}
