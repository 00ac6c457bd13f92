package e2e

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/mustermetal/muster/test/rig"
)

const (
	writeEvery   = 100 * time.Millisecond
	writeTimeout = 5 * time.Second
)

// writes is what the client saw during one phase.
type writes struct {
	acknowledged []string // names of ConfigMaps
	failed       []string
	slow         []string // above checkBudget
	repeated     int      // after a connection reset
	slowest      time.Duration
}

// whileWriting creates a ConfigMap through the Elastic IP every 100 ms while run runs, and fails
// the test if a write fails. It records the result also if run ends the test.
func (l *largeCluster) whileWriting(phase string, run func()) (w writes) {
	l.t.Helper()
	client, began, stop := l.apiClient(), time.Now(), make(chan struct{})
	var mu sync.Mutex // guards w
	write := func(name string) {
		start := time.Now()
		repeated, err := createConfigMap(client, name)
		took, at := time.Since(start).Round(time.Millisecond), start.Format("15:04:05.0")
		mu.Lock()
		defer mu.Unlock()
		if w.slowest = max(w.slowest, took); took > checkBudget {
			w.slow = append(w.slow, fmt.Sprint(at, " ", took))
		}
		if repeated {
			w.repeated++
		}
		if err != nil {
			w.failed = append(w.failed, fmt.Sprint(at, " ", err))
			return
		}
		w.acknowledged = append(w.acknowledged, name)
	}
	var running sync.WaitGroup
	running.Go(func() {
		tick := time.NewTicker(writeEvery)
		defer tick.Stop()
		for i := 0; ; i++ {
			running.Go(func() { write(fmt.Sprintf("%s-%d", phase, i)) }) // a slow write delays no other
			select {
			case <-stop:
				return
			case <-tick.C:
			}
		}
	})
	defer func() {
		close(stop)
		running.Wait()
		l.written = append(l.written, w.acknowledged...)
		l.record(phase, "%s, %d writes, %d failed, %d repeated, %d above %s, slowest %s",
			since(began), len(w.acknowledged)+len(w.failed), len(w.failed), w.repeated, len(w.slow), checkBudget, w.slowest)
		if len(w.slow) > 0 {
			l.t.Logf("slow writes: %s", sample(w.slow))
		}
		if len(w.failed) > 0 {
			l.t.Errorf("failed writes: %s", sample(w.failed))
		}
	}()
	run()
	return // the deferred function completes w
}

// sample returns up to about 20 lines, evenly spread over a list.
func sample(lines []string) (text string) {
	for i := 0; i < len(lines); i += 1 + len(lines)/20 {
		text += "\n" + lines[i]
	}
	return text
}

// apiClient opens a connection for each request, so that all control planes get writes.
func (c *formation) apiClient() *http.Client {
	c.t.Helper()
	field := func(path string) []byte {
		data, err := base64.StdEncoding.DecodeString(c.kubectl("config", "view", "--raw", "-o", "jsonpath={."+path+"}"))
		c.must(err)
		return data
	}
	transport := c.transport(field("clusters[0].cluster.certificate-authority-data"), field("users[0].user.client-certificate-data"), field("users[0].user.client-key-data"))
	transport.DisableKeepAlives = true
	return &http.Client{Transport: transport, Timeout: writeTimeout}
}

// createConfigMap repeats its request once after a connection reset, and after no other error.
func createConfigMap(client *http.Client, name string) (repeated bool, err error) {
	post := func() (*http.Response, error) {
		url := "https://" + netip.AddrPortFrom(rig.ElasticIP, 6443).String() + "/api/v1/namespaces/default/configmaps"
		return client.Post(url, "application/json", strings.NewReader(`{"metadata": {"name": "`+name+`"}}`))
	}
	response, err := post()
	if repeated = errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE); repeated {
		response, err = post()
	}
	if err != nil {
		return repeated, err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusCreated || repeated && response.StatusCode == http.StatusConflict {
		return repeated, nil
	}
	body, _ := io.ReadAll(response.Body) // only for the message
	return repeated, fmt.Errorf("%s: %s", response.Status, strings.TrimSpace(string(body)))
}
