package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// lockProgress reports on a run of lock that takes a while. It is also a writer, so that other
// messages do not interleave with its own.
type lockProgress struct {
	mu          sync.Mutex
	out         io.Writer
	done, total int
	bytes       int64
	active      map[string]bool
	retried     error // the latest failure since the last report
}

func newLockProgress(out io.Writer) *lockProgress {
	return &lockProgress{out: out, active: map[string]bool{}}
}

func (p *lockProgress) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.out.Write(b)
}

func (p *lockProgress) printf(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

// start prints a report after two seconds and then every five, until stop is called.
func (p *lockProgress) start() (stop func()) {
	quit := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		for delay := 2 * time.Second; ; delay = 5 * time.Second {
			select {
			case <-time.After(delay):
				p.report()
			case <-quit:
				return
			}
		}
	})
	return func() {
		close(quit)
		running.Wait()
	}
}

func (p *lockProgress) report() {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.out, "%d of %d done, %d MB read; waiting for %s\n", p.done, p.total, p.bytes/1e6,
		cmp.Or(strings.Join(slices.Sorted(maps.Keys(p.active)), ", "), "the list of container images"))
	if p.retried != nil {
		fmt.Fprintf(p.out, "  retrying after error: %v\n", p.retried)
		p.retried = nil
	}
}

func (p *lockProgress) update(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
}

// expect adds n items to the total.
func (p *lockProgress) expect(n int) { p.update(func() { p.total += n }) }

func (p *lockProgress) retrying(err error) { p.update(func() { p.retried = err }) }

// begin marks an item as active until end is called.
func (p *lockProgress) begin(name string) (end func()) {
	p.update(func() { p.active[name] = true })
	return func() {
		p.update(func() {
			delete(p.active, name)
			p.done++
		})
	}
}

// counted adds the bytes that are read from body to the report.
func (p *lockProgress) counted(body io.ReadCloser) io.ReadCloser { return countedBody{body, p} }

type countedBody struct {
	io.ReadCloser
	progress *lockProgress
}

func (c countedBody) Read(b []byte) (int, error) {
	n, err := c.ReadCloser.Read(b)
	c.progress.update(func() { c.progress.bytes += int64(n) })
	return n, err
}
