package directory

import (
	"fmt"

	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/plan"
)

// Right is the permission to make a directory where there is none. The zero
// Right permits nothing; RightOfGo and RightOfLease make another.
type Right struct {
	specID     string
	epoch      uint64
	generation uint64
	caHash     string
	lease      bool // of the Lease, else of GO
}

// RightOfGo gives the right that comes from GO: the elector's durable state says
// that this very instance was decided to build the first control plane, and the
// cluster is not sealed yet. After that the other members hold the directory,
// and a new one beside theirs would be a false one. The error wraps ErrRefused.
func RightOfGo(state election.State, specID string) (Right, error) {
	if state.SpecID != specID {
		return Right{}, fmt.Errorf("%w: the election state on this server belongs to spec.id %q, but the cluster file has %q; reinstall this server to move it to another cluster",
			ErrRefused, state.SpecID, specID)
	}
	if !state.HoldsGo() {
		return Right{}, fmt.Errorf("%w: this instance (%s) did not win the GO vote; only the server elected as the first control plane creates the directory, and the other control planes join it",
			ErrRefused, state.Inst)
	}
	if state.IsSealed() {
		return Right{}, fmt.Errorf("%w: the cluster is sealed (CA %s), so the GO vote no longer applies; to join the directory on another control plane, run systemctl restart muster",
			ErrRefused, state.Sealed.CAHash)
	}
	leader, epoch, _ := state.Leader()
	return Right{specID: specID, epoch: epoch, caHash: leader.CAHash}, nil
}

// RightOfLease gives the right that comes from the Lease: Kubernetes, the authority
// once the cluster is sealed, says that this very instance may make a generation
// that was not made yet. Only one instance wins a generation, and its right ends
// with the first renewal, which says that the directory answers. The error wraps
// ErrRefused.
func RightOfLease(state election.State, specID string, l plan.Lease) (Right, error) {
	switch {
	case state.SpecID != specID:
		return Right{}, fmt.Errorf("%w: the election state on this server belongs to spec.id %q, but the cluster file has %q; reinstall this server to move it to another cluster",
			ErrRefused, state.SpecID, specID)
	case !state.IsSealed():
		return Right{}, fmt.Errorf("%w: this server has no record that the cluster is sealed, so it must win the GO vote to create the directory", ErrRefused)
	case l.CAHash != state.Sealed.CAHash || l.Epoch != state.Sealed.Epoch:
		return Right{}, fmt.Errorf("%w: the Lease is for epoch %d and cluster CA %s, but the cluster was sealed with epoch %d and CA %s",
			ErrRefused, l.Epoch, l.CAHash, state.Sealed.Epoch, state.Sealed.CAHash)
	case l.Generation == 0 || !l.Mine(state.Inst):
		return Right{}, fmt.Errorf("%w: the Lease assigns directory generation %d to instance %s (%d renewals), and this instance is %s; only the Lease holder can create a generation, and only once",
			ErrRefused, l.Generation, l.Holder, l.Beat, state.Inst)
	}
	return Right{specID: specID, epoch: l.Epoch, generation: l.Generation, caHash: l.CAHash, lease: true}, nil
}

// permits says why the right does not cover a directory, or nil.
func (r Right) permits(want decree) error {
	switch {
	case r.specID == "" || r.caHash == "":
		return fmt.Errorf("%w: not authorised to create the directory; run systemctl restart muster", ErrRefused)
	case !r.lease && (r.epoch != want.epoch || r.caHash != want.caHash):
		return fmt.Errorf("%w: the GO vote is for epoch %d and cluster CA %s, but epoch %d and cluster CA %s were requested; run systemctl restart muster",
			ErrRefused, r.epoch, r.caHash, want.epoch, want.caHash)
	case !r.lease && want.generation != 0:
		return fmt.Errorf("%w: the GO vote permits only directory generation 0, but generation %d was requested; run systemctl restart muster", ErrRefused, want.generation)
	case r.lease && (decree{r.epoch, r.generation, r.caHash}) != want:
		return fmt.Errorf("%w: the Lease is for epoch %d, generation %d and cluster CA %s, but epoch %d, generation %d and cluster CA %s were requested",
			ErrRefused, r.epoch, r.generation, r.caHash, want.epoch, want.generation, want.caHash)
	}
	return nil
}
