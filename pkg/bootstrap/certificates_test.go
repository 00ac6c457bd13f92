package bootstrap

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mustermetal/muster/pkg/bootstrap/internal/rollout"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/member"
)

// certified forms 3+2 whose certificates last for a quarter of an hour.
func certified(t *testing.T) (*world, []string) {
	w := newWorld(t, 3, 2)
	w.certify(15*time.Minute, "cp1", "cp2", "cp3", "w1", "w2")
	return w, w.form()
}

// Control planes renew one at a time, for ever, and nothing ends meanwhile.
func TestCertificatesAreRenewedInTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, names := certified(t)
		defer w.shutdown()
		for range 35 * 6 {
			w.pass(10 * time.Second)
			if ended := w.ended(); len(ended) > 0 && w.seals.atWork == "" {
				w.pass(10 * time.Second) // a restart is under way
				if ended = w.ended(); len(ended) > 0 {
					t.Fatalf("certificates of %v ended", ended)
				}
			}
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.seals.together || len(w.seals.renewed) != 3*3 {
			t.Errorf("two at once: %t; renewed: %v", w.seals.together, w.seals.renewed)
		}
		for _, name := range names {
			if joins := w.seals.on[name].joins; len(joins) > 0 {
				t.Errorf("the kubelet of %s joined anew: %+v", name, joins)
			}
		}
		if w.holder != "" {
			t.Errorf("%s still holds the turn", w.holder)
		}
	})
}

// While a control plane is off the others wait, and say so, until it becomes pressing.
func TestCertificatesWaitForControlPlanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := certified(t)
		defer w.shutdown()
		w.powerOff("cp3")
		w.sees(12*time.Minute, "cp1 to say whom it waits for", func() error {
			if c := w.status("cp1").Certificates; !strings.Contains(c.Detail, "waiting for cp3 to be Ready") || c.End.IsZero() {
				return fmt.Errorf("it says %+v", c)
			}
			return nil
		})
		if renewed := w.renewals(); len(renewed) > 0 {
			t.Errorf("%v renewed while cp3 was off", renewed)
		}
		w.sees(5*time.Minute, "cp1 and cp2 to renew all the same", func() error {
			if len(w.renewals()) < 2 || len(w.ended()) > 1 {
				return fmt.Errorf("renewed: %v, ended: %v", w.renewals(), w.ended())
			}
			return nil
		})
		w.pass(5 * time.Minute)
		w.boot("cp3") // all that it had has ended
		w.sees(5*time.Minute, "cp3 to have certificates again", func() error {
			if ended := w.ended(); len(ended) > 0 {
				return fmt.Errorf("ended: %v", ended)
			}
			return nil
		})
		if joins := w.seals.on["cp3"].joins; len(joins) != 1 || !joins[0].ControlPlane || joins[0].Token != "" || joins[0].Server != "https://10.0.0.5:6443" {
			t.Errorf("its kubelet joined with %+v", joins)
		}
		if w.seals.together {
			t.Error("two renewed at once")
		}
	})
}

// A control plane that cannot join keeps the turn for months. No certificate ends meanwhile.
func TestCertificatesDoNotWaitForATurnForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := certified(t)
		defer w.shutdown()
		w.mu.Lock()
		w.holder = "somebody who cannot join"
		w.mu.Unlock()
		for range 20 * 60 {
			w.pass(time.Second)
			w.mu.Lock()
			for _, name := range []string{"cp1", "cp2", "cp3"} {
				if !time.Now().Before(w.seals.on[name].made) {
					t.Errorf("certificates of %s ended", name)
				}
			}
			w.mu.Unlock()
		}
		if len(w.renewals()) != 3 {
			t.Errorf("renewed: %v", w.renewals())
		}
	})
}

// An agent on trial renews nothing: its server has to stay Ready.
func TestCertificatesWaitForATrial(t *testing.T) {
	inWorld(t, 1, 0, func(t *testing.T, w *world) {
		w.certify(15*time.Minute, "cp1")
		w.shelf = &shelf{fetched: map[string]bool{}, running: map[string]string{}, last: map[string]Exchange{"cp1": {To: "new", UnderWay: true}}, trials: map[string]chan struct{}{}, stuck: true}
		w.boot("cp1")
		w.formed(10*time.Minute, "cp1")
		w.sees(15*time.Minute, "cp1 to wait for the end of the trial", func() error {
			if c := w.status("cp1").Certificates; !strings.Contains(c.Detail, "renewal is waiting for this server's agent upgrade to finish") {
				return fmt.Errorf("it says %+v", c)
			}
			return nil
		})
		renewed := len(w.renewals())
		w.mu.Lock()
		w.shelf.last["cp1"] = Exchange{}
		w.mu.Unlock()
		w.sees(4*time.Minute, "cp1 to renew after it", func() error {
			if len(w.renewals()) == 0 || renewed > 0 {
				return fmt.Errorf("%d renewals during the trial, %d after it", renewed, len(w.renewals()))
			}
			return nil
		})
	})
}

// A clock that is minutes ahead takes certificates for ended before they are. It makes
// none.
func TestWrongClockMakesNoCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := certified(t)
		defer w.shutdown()
		w.named("cp2").skew.Store(int64(time.Hour))
		w.sees(15*time.Minute, "cp2 to say by how much its clock is off", func() error {
			if c := w.status("cp2").Certificates; !strings.Contains(c.Detail, "clock is off by 1h0m0s") {
				return fmt.Errorf("it says %+v", c)
			}
			return nil
		})
		w.pass(12 * time.Minute)
		if slices.Contains(w.renewals(), "cp2") || !slices.Contains(w.renewals(), "cp1") {
			t.Errorf("renewed: %v", w.renewals())
		}
		w.named("cp2").skew.Store(0)
		w.sees(10*time.Minute, "cp2 to renew with the right time", func() error {
			if c := w.status("cp2").Certificates; !slices.Contains(w.renewals(), "cp2") || c.Detail != "" {
				return fmt.Errorf("renewed: %v; it says %+v", w.renewals(), c)
			}
			return nil
		})
	})
}

// A server alone, whose battery is empty, boots in another year, in which its certificates
// have ended. What it made there would not count when NTP has set the clock.
func TestUnsetClockMakesNoCertificates(t *testing.T) {
	inWorld(t, 1, 0, func(t *testing.T, w *world) {
		w.certify(365*24*time.Hour, "cp1")
		w.boot("cp1")
		w.formed(10*time.Minute, "cp1")
		w.powerOff("cp1")
		w.mu.Lock()
		w.clockUnsynced = true
		w.mu.Unlock()
		w.named("cp1").skew.Store(int64(2 * 365 * 24 * time.Hour))
		w.boot("cp1")
		w.sees(time.Minute, "cp1 to wait for its clock", func() error {
			if c := w.status("cp1").Certificates; !strings.Contains(c.Detail, "the clock is not synchronised by NTP yet") {
				return fmt.Errorf("it says %+v", c)
			}
			return nil
		})
		w.mu.Lock()
		w.clockUnsynced = false
		w.mu.Unlock()
		w.named("cp1").skew.Store(0)
		w.pass(10 * time.Minute)
		if c := w.status("cp1").Certificates; len(w.renewals()) > 0 || c.Detail != "" {
			t.Errorf("%v renewed; it says %+v", w.renewals(), c)
		}
	})
}

// Where all certificates have ended nobody is Ready and no turn is to be had: each
// control plane renews for itself, and the kubelets get theirs anew.
func TestEndedCertificatesAreRenewedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, names := certified(t)
		defer w.shutdown()
		for _, name := range names {
			w.powerOff(name)
		}
		w.pass(400 * 24 * time.Hour)
		w.mu.Lock()
		w.holder, w.seals.fails = "somebody who is gone", 1
		for _, name := range names {
			w.named(name).notReady = true
		}
		w.mu.Unlock()
		w.boot(names...)
		w.sees(5*time.Minute, "all servers to have certificates again", func() error {
			if ended := w.ended(); len(ended) > 0 {
				return fmt.Errorf("ended: %v; cp1 says %+v", ended, w.status("cp1").Certificates)
			}
			return nil
		})
		for _, name := range names {
			joins := w.seals.on[name].joins
			if len(joins) != 1 || joins[0].ControlPlane != (name[0] == 'c') || (joins[0].Token == "") != (name[0] == 'c') {
				t.Errorf("the kubelet of %s joined with %+v", name, joins)
			}
		}
	})
}

// A node that is not Ready because a certificate has ended says so, and not that a person
// shall look.
func TestEndedCertificateIsTheReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, names := certified(t)
		defer w.shutdown()
		w.mu.Lock()
		w.seals.fails = 1 << 30
		for _, name := range names {
			w.named(name).notReady = false
		}
		w.mu.Unlock()
		w.pass(16 * time.Minute)
		w.mu.Lock()
		for _, name := range names {
			w.named(name).notReady = true
		}
		w.mu.Unlock()
		w.sees(5*time.Minute, "cp1 to say which certificate has ended", func() error {
			st := w.status("cp1")
			if st.Phase != member.Waiting || !strings.Contains(st.Waiting, ": the certificate in apiserver.crt expired on 2000-01-01 ") || st.Certificates.Detail != "the disk is full" {
				return fmt.Errorf("phase %s, waits for %q, certificates %+v", st.Phase, st.Waiting, st.Certificates)
			}
			return nil
		})
		tried := func() int {
			w.mu.Lock()
			defer w.mu.Unlock()
			return 1<<30 - w.seals.fails
		}
		before := tried()
		w.pass(15 * time.Minute)
		if times := tried() - before; times < 3*7 || times > 3*15 {
			t.Errorf("three control planes tried %d times in a quarter of an hour", times)
		}
	})
}

// A new Elastic IP gets into the certificates of all API servers, one after the other.
func TestNewNamesGetIntoCertificates(t *testing.T) {
	inWorld(t, 3, 0, func(t *testing.T, w *world) {
		const one, three = "expect: 1, controlPlanes: 1", "expect: 3, controlPlanes: 3"
		w.cluster, _ = rollout.ParseSpec("three", strings.Replace(growing, one, three, 1))
		for _, s := range w.servers {
			s.state, _, _ = election.Settle(nil, election.FromSpec(w.cluster.Spec), s.state.Hardware, s.inst)
		}
		w.certify(365*24*time.Hour, "cp1", "cp2", "cp3")
		names := w.form()
		w.mu.Lock()
		w.seals.fails = 1
		w.mu.Unlock()
		if _, err := w.apply("cp1", true, nil, one, three, "elasticIPs: [", "elasticIPs: [{address: 203.0.113.11/32, on: control-planes}, "); err != nil {
			t.Fatal(err)
		}
		said := ""
		w.sees(10*time.Minute, "all certificates to have the new address", func() error {
			for _, name := range names {
				said += w.status(name).Certificates.Detail + "\n"
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			for _, name := range names {
				if has := w.seals.on[name].names; !slices.Equal(has, []string{"203.0.113.10", "203.0.113.11"}) {
					return fmt.Errorf("%s has one for %v", name, has)
				}
			}
			return nil
		})
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.seals.together || w.holder != "" || len(w.seals.renewed) > 0 {
			t.Errorf("two at once: %t; %q holds the turn; renewed: %v", w.seals.together, w.holder, w.seals.renewed)
		}
		if !strings.Contains(said, "the disk is full") {
			t.Errorf("they said\n%s", said)
		}
	})
}
