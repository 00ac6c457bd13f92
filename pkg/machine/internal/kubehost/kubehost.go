// Package kubehost gives the agent's probes access to the API server, to other servers' ports and
// to the state of local pods.
package kubehost

import (
	"context"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/kubeapi"
	"github.com/mustermetal/muster/pkg/layout"
)

// Host is a server.
type Host struct {
	root  string
	admin kubeapi.Kept
	local *http.Client
}

// New returns the server whose files are below root.
func New(root string) *Host {
	return &Host{root: root, local: &http.Client{
		Transport:     &http.Transport{MaxIdleConnsPerHost: 1, IdleConnTimeout: time.Minute},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Admin returns an administrator's client for the API server at the given address.
func (h *Host) Admin(at netip.AddrPort) (*kubeapi.API, error) {
	access, err := kubeapi.Load(h.root, layout.AdminConf)
	if err != nil {
		return nil, err
	}
	return h.admin.API(access.At(at)), nil
}

// AsKubelet reads the kubelet's certificate each time, because the kubelet rotates it.
func (h *Host) AsKubelet() (*kubeapi.API, error) {
	access, err := kubeapi.Load(h.root, layout.KubeletConf)
	if err != nil {
		return nil, err
	}
	return access.API(), nil
}

// Livez returns the HTTP status of /livez.
func (h *Host) Livez(ctx context.Context, at netip.AddrPort) (int, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+at.String()+"/livez", nil)
	if err != nil {
		return 0, err
	}
	res, err := h.local.Do(req)
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, 4<<10) // only so that the connection can be reused
	return res.StatusCode, nil
}

var (
	uid       = regexp.MustCompile(`^[-0-9a-f]{32,36}$`)
	someTotal = regexp.MustCompile(`^some .* total=(\d+)`)
)

// Stalled adds up the pressure stall information of a pod's cgroup.
func (h *Host) Stalled(podUID string) (total time.Duration, known bool) {
	if !uid.MatchString(podUID) {
		return 0, false
	}
	// The systemd cgroup driver replaces dashes. Guaranteed pods have no directory for their QoS class.
	pod := "*pod" + strings.ReplaceAll(podUID, "-", "?") + "*"
	for _, parent := range []string{"kubepods*", "kubepods*/*", "unified/kubepods*", "unified/kubepods*/*"} {
		files, _ := filepath.Glob(filepath.Join(h.root, "sys/fs/cgroup", parent, pod, "*.pressure")) // the pattern is valid
		for _, file := range files {
			data, _ := os.ReadFile(file) // fails if the kernel was booted with psi=0
			if m := someTotal.FindSubmatch(data); m != nil {
				micros, _ := strconv.ParseInt(string(m[1]), 10, 64)
				total, known = total+time.Duration(micros)*time.Microsecond, true
			}
		}
	}
	return total, known
}

// Started returns when this server booted or joined the cluster, whichever is later.
func (h *Host) Started() (latest time.Time) {
	for _, file := range []string{layout.Boot, layout.KubeletConf} {
		if info, err := os.Stat(filepath.Join(h.root, file)); err == nil && info.ModTime().After(latest) {
			latest = info.ModTime()
		}
	}
	return latest
}
