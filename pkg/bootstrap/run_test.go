package bootstrap

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"
)

// makeTestCA stands for the cluster CA that a server makes beforehand.
func makeTestCA() []byte {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "kubernetes"}, IsCA: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		panic(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func TestForms(t *testing.T) {
	for _, shape := range []struct{ controlPlanes, workers int }{{1, 0}, {1, 1}, {3, 0}, {3, 2}} {
		inWorld(t, shape.controlPlanes, shape.workers, func(t *testing.T, w *world) {
			names := w.form()
			inits, joins := w.ledger()
			if len(inits) != 1 {
				t.Errorf("%d+%d: kubeadm init ran on %v, expected one server", shape.controlPlanes, shape.workers, inits)
			}
			if len(joins) != len(names)-1 {
				t.Errorf("%d+%d: joined %v, expected all but the first", shape.controlPlanes, shape.workers, joins)
			}
			for _, s := range w.servers {
				if sealed := s.journal[StepSealed] == "done"; sealed != (s.journal["init"] == "done") {
					t.Errorf("%s: the journal knows of sealed: %t; it is %v", s.name, sealed, s.journal)
				}
				wantIP := s.name[0] == 'c'
				if got := len(s.addresses) == 1; got != wantIP {
					t.Errorf("%s: Elastic IP on lo: %v, expected %v", s.name, got, wantIP)
				}
				if s.name[0] == 'w' && s.joinedWith.Server != "https://203.0.113.10:6443" {
					t.Errorf("%s joined through %s, expected the endpoint", s.name, s.joinedWith.Server)
				}
			}
		})
	}
}

// A server that loses power at any second of the formation ends in the same
// cluster, whoever it is.
func TestPowerLossWhileForming(t *testing.T) {
	all := []string{"cp1", "cp2", "cp3", "w1", "w2"}
	for _, victim := range []string{"cp1", "cp2", "w1"} {
		for at := 500 * time.Millisecond; at < 40*time.Second; at += 3 * time.Second {
			inWorld(t, 3, 2, func(t *testing.T, w *world) {
				w.boot(all...)
				time.Sleep(at) // virtual: synctest; in the middle of whatever runs
				w.powerOff(victim)
				time.Sleep(5 * time.Second) // virtual
				w.boot(victim)
				w.formed(10*time.Minute, all...)
				if inits, _ := w.ledger(); len(inits) != 1 {
					t.Errorf("%s off at %s: kubeadm init ran on %v", victim, at, inits)
				}
			})
		}
	}
}

// All off and on again: no peer, no vote and no metadata is needed to come back.
func TestAllOffAndOn(t *testing.T) {
	inCluster(t, 3, 2, func(t *testing.T, w *world, all []string) {
		before, joined := w.ledger()
		for _, name := range all {
			w.powerOff(name)
		}
		w.boot(all...)
		w.formed(time.Minute, all...)
		after, joinedAfter := w.ledger()
		if !slices.Equal(before, after) || !slices.Equal(joined, joinedAfter) {
			t.Errorf("kubeadm ran again: init %v then %v, join %v then %v", before, after, joined, joinedAfter)
		}
	})
}

// Too few servers: nobody initialises, and each says whom it waits for.
func TestWaitIsExplained(t *testing.T) {
	inWorld(t, 3, 2, func(t *testing.T, w *world) {
		w.boot("cp1", "cp2", "w1")
		w.pass(2 * time.Minute)
		if inits, _ := w.ledger(); len(inits) != 0 {
			t.Errorf("kubeadm init ran on %v with 3 of 5 servers", inits)
		}
		st := w.named("w1").agent().session.Board.Read()
		for _, want := range []string{"4 of 5 votes needed", "3 present", "power on the missing servers"} {
			if !strings.Contains(st.Waiting, want) {
				t.Errorf("w1 waits for %q, expected it to say %q", st.Waiting, want)
			}
		}
	})
}

// A kubeadm init that fails is tried again on the same server, never on another.
func TestInitRetries(t *testing.T) {
	inWorld(t, 1, 1, func(t *testing.T, w *world) {
		w.named("cp1").initFails = 3
		w.boot("cp1", "w1")
		w.formed(10*time.Minute, "cp1", "w1")
		if inits, _ := w.ledger(); !slices.Equal(inits, []string{"cp1"}) {
			t.Errorf("kubeadm init ran on %v", inits)
		}
	})
}
