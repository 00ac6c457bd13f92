package directory

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/mustermetal/muster/pkg/door"
	"github.com/mustermetal/muster/pkg/member"
)

// doorTables are made by whoever misses them. Agents of earlier releases do not look there, so the
// schema keeps its version.
var doorTables = []string{
	`CREATE TABLE IF NOT EXISTS admission (
		fingerprint TEXT NOT NULL,
		way         TEXT NOT NULL,
		inst        TEXT NOT NULL,
		hw          TEXT NOT NULL,
		uses        TEXT NOT NULL,
		name        TEXT NOT NULL,
		worker      INTEGER NOT NULL,
		PRIMARY KEY (fingerprint, way))`,
	`CREATE TABLE IF NOT EXISTS admission_term (
		fingerprint TEXT NOT NULL,
		way         TEXT NOT NULL,
		until       INTEGER NOT NULL,
		inviter     TEXT NOT NULL,
		PRIMARY KEY (fingerprint, way))`,
	`CREATE TABLE IF NOT EXISTS tpm (
		inst TEXT PRIMARY KEY,
		key  TEXT NOT NULL)`,
}

func addDoorTables(ctx context.Context, to execer) error {
	for _, statement := range doorTables {
		if _, err := to.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// limitOldAdmissions gives an expiry to the admissions that release 6396cf5 wrote without one.
// It runs whenever a directory starts, so also after the last control plane has been upgraded.
// Founding places and listed hardware end by rules of their own.
func (s *store) limitOldAdmissions(ctx context.Context) error {
	_, err := s.write(ctx, `
INSERT INTO admission_term (fingerprint, way, until, inviter)
SELECT fingerprint, way, ?4, '' FROM admission, meta WHERE `+isTrue+` AND (way IN ('approval', 'invitation') OR name <> '')
ON CONFLICT DO NOTHING`, s.now().Add(door.AdmissionTime).Unix())
	return err
}

const (
	// admitStatement writes an admission while its kind has room, or gives an approval its one
	// instance. It uses nothing up for an instance that was removed or has another key. A
	// new invitation replaces one that has expired.
	admitStatement = `
INSERT INTO admission (fingerprint, way, inst, hw, uses, name, worker)
SELECT ?4, ?5, ?6, ?7, ?8, ?9, ?10 FROM meta WHERE ` + isTrue + `
AND NOT EXISTS (SELECT 1 FROM revoked WHERE inst = ?6) AND NOT EXISTS (SELECT 1 FROM enrolment WHERE inst = ?6 AND key <> ?11)
AND (?12 = 0 OR (SELECT count(*) FROM admission WHERE way = ?5 AND uses = ?8 AND fingerprint <> ?4) < ?12)
ON CONFLICT (fingerprint, way) DO UPDATE SET inst = excluded.inst, hw = excluded.hw,
	uses = CASE ?5 WHEN 'invitation' THEN excluded.uses ELSE admission.uses END, name = excluded.name, worker = excluded.worker
WHERE admission.inst = '' OR admission.inst = excluded.inst AND admission.hw = excluded.hw`
	termStatement = `INSERT OR REPLACE INTO admission_term (fingerprint, way, until, inviter) SELECT ?4, ?5, ?6, ?7 FROM meta WHERE ` + isTrue
	// usedStatement brings the use of an invitation back from a record.
	usedStatement = `
INSERT INTO admission (fingerprint, way, inst, hw, uses, name, worker)
SELECT ?4, 'invitation', ?4, ?5, ?6, '', 1 FROM meta WHERE ` + isTrue + `
AND NOT EXISTS (SELECT 1 FROM admission WHERE inst = ?4 AND way = 'invitation')`
	tpmStatement = `INSERT INTO tpm (inst, key) SELECT ?4, ?5 FROM meta WHERE ` + isTrue + ` ON CONFLICT DO NOTHING`
)

// Admit writes an admission and binds its key, both or neither. limit bounds the admissions of
// that way that use the same up; 0 is none. An approval of a key that no server has shown yet has
// neither instance nor key. The same call may be repeated; a later Until extends the admission.
func (s *store) Admit(ctx context.Context, a member.Admission, key string, limit int) error {
	ahead := a.By == member.ByApproval && a.Inst == ""
	if !member.IsFingerprint(a.Fingerprint) || !ahead && (!validHex(a.Inst, 32) || !validHex(a.HW, 32) || !validHash(key) || member.Fingerprint(key) != a.Fingerprint) {
		return fmt.Errorf("%w: fingerprint %q, instance %q, hardware ID %q and key %q do not identify one server", ErrInvalid, a.Fingerprint, a.Inst, a.HW, key)
	}
	return retry(ctx, "admitting "+a.Fingerprint, func(ctx context.Context) error {
		if err := s.notUnknown(ctx, a.Inst, a.HW); err != nil { // and whether the database is the decree's
			return err
		}
		tx, err := s.db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback() //nolint:errcheck // after Commit it does nothing
		result, err := tx.ExecContext(ctx, admitStatement, s.args(a.Fingerprint, string(a.By), a.Inst, a.HW, a.Of, a.Name, number(a.Worker), key, int64(limit))...)
		if err != nil {
			return err
		}
		if n, err := result.RowsAffected(); err != nil || n == 0 && !ahead {
			return errors.Join(err, fmt.Errorf("%w: another server has already used this permission to join, or instance %s was removed or has a different key", ErrNotAdmitted, a.Inst))
		}
		if !a.Until.IsZero() {
			if _, err := tx.ExecContext(ctx, termStatement, s.args(a.Fingerprint, string(a.By), a.Until.Unix(), a.Inviter)...); err != nil {
				return err
			}
		}
		if !ahead {
			if _, err := tx.ExecContext(ctx, bindStatement, s.args(a.Inst, a.HW, key)...); err != nil {
				return err
			}
		}
		return tx.Commit()
	})
}

// Admissions returns all.
func (s *store) Admissions(ctx context.Context) (all []member.Admission, err error) {
	err = retry(ctx, "reading the admissions", func(ctx context.Context) error {
		all = nil
		return s.each(ctx, `
SELECT fingerprint, way, inst, hw, uses, name, worker, coalesce(until, 0), coalesce(inviter, '')
FROM admission LEFT JOIN admission_term USING (fingerprint, way), meta WHERE `+isTrue, func(r *sql.Rows) error {
			var a member.Admission
			var worker, until int64
			err := r.Scan(&a.Fingerprint, &a.By, &a.Inst, &a.HW, &a.Of, &a.Name, &worker, &until, &a.Inviter)
			if a.Worker = worker == 1; until != 0 {
				a.Until = time.Unix(until, 0).UTC()
			}
			all = append(all, a)
			return err
		})
	})
	return all, err
}

// RecordTPM remembers the first endorsement key that a member names, and no other.
func (s *store) RecordTPM(ctx context.Context, inst, key string) error {
	if !validHash(key) {
		return fmt.Errorf("%w: endorsement key %q must be sha256: followed by 64 hex digits", ErrInvalid, key)
	}
	return retry(ctx, "recording the TPM of "+inst, func(ctx context.Context) error {
		_, err := s.find(ctx, inst)
		if err == nil {
			_, err = s.write(ctx, tpmStatement, inst, key)
		}
		return err
	})
}

// insertDoor writes what a record says of the way in.
func (s *store) insertDoor(ctx context.Context, to execer, r member.Record) (err error) {
	if r.Invitation != "" {
		_, err = to.ExecContext(ctx, usedStatement, s.args(r.Inst, r.HW, r.Invitation)...)
	}
	if err == nil && validHash(r.TPM) {
		_, err = to.ExecContext(ctx, tpmStatement, s.args(r.Inst, r.TPM)...)
	}
	return err
}

// each reads the rows of a query whose parameters are isTrue's.
func (s *store) each(ctx context.Context, query string, read func(*sql.Rows) error) error {
	result, err := s.db.QueryContext(ctx, query, s.args()...)
	if err != nil {
		return err
	}
	defer result.Close() //nolint:errcheck // Err is asked below
	for result.Next() {
		if err := read(result); err != nil {
			return err
		}
	}
	return result.Err()
}
