package tpm

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/mustermetal/muster/test/softtpm"
)

func TestChallenge(t *testing.T) {
	ask := func(device string, r Request) Reply {
		t.Helper()
		reply, err := Ask(device, r)
		if err != nil {
			t.Fatal(err)
		}
		return reply
	}
	own, other := softtpm.Start(t), softtpm.Start(t)
	e, plane := ask(own, Request{}).Endorsement, NewChallenger()
	challenge, err := plane.Challenge(e, "key")
	if err != nil {
		t.Fatal(err)
	}
	reply := ask(own, Request{Challenge: challenge, Key: "key"})
	if reply.Endorsement.Hash() != e.Hash() || !plane.Proves(e, "key", reply.Answer) {
		t.Errorf("the TPM is not believed: %s, then %s", e.Hash(), reply.Endorsement.Hash())
	}
	if plane.Proves(e, "another key", reply.Answer) || NewChallenger().Proves(e, "key", reply.Answer) || plane.Proves(nil, "key", nil) {
		t.Error("its answer is good for another key, or another control plane")
	}
	if _, err := Ask(other, Request{Challenge: challenge, Key: "key"}); err == nil {
		t.Error("another TPM opens the challenge")
	}
	// A thief poses as a control plane, and hands the true server the challenge that he got.
	if challenge, err = plane.Challenge(e, "thief"); err != nil || plane.Proves(e, "thief", ask(own, Request{Challenge: challenge, Key: "key"}).Answer) {
		t.Errorf("a challenge that was passed on admits the thief (%v)", err)
	}
	e.Key = e.Key[1:]
	if _, err := plane.Challenge(e, "key"); err == nil {
		t.Error("a challenge for what is no key")
	}
}

func TestNoTPM(t *testing.T) {
	if _, err := Ask(filepath.Join(t.TempDir(), "tpmrm0"), Request{}); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
}
