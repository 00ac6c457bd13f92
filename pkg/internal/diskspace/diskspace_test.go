package diskspace

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const gib = 1 << 30

func TestRoom(t *testing.T) {
	// 100 GiB with 40 free; the margin is 1 GiB.
	for config, want := range map[string]int64{
		"":                                      24 * gib,
		"kind: KubeletConfiguration":            24 * gib,
		"evictionHard: {}":                      39 * gib,
		"evictionHard: {memory.available: 1Gi}": 39 * gib,
		"{evictionHard: {nodefs.available: 5%}, mergeDefaultEvictionSettings: true}": 24 * gib,
		"evictionHard: {nodefs.available: 12.5%}":                                    26*gib + gib/2,
		"evictionHard: {nodefs.available: 100%, imagefs.available: 0%}":              39 * gib,
		"evictionHard: {nodefs.available: 2Gi, imagefs.available: 1%}":               37 * gib,
		"evictionHard: {nodefs.available: 500M}":                                     39*gib - 500e6,
		"evictionHard: {nodefs.available: '1e9'}":                                    39*gib - 1e9,
		"evictionSoft: {nodefs.available: 30%}":                                      9 * gib,
		"evictionSoft: {imagefs.available: 50Gi}":                                    -11 * gib,
	} {
		parsed, err := Parse([]byte(config))
		d := Disk{Free: 40 * gib, Capacity: 100 * gib, Thresholds: slices.Concat(parsed.NodeFS, parsed.ImageFS)}
		if got := d.Room(); err != nil || got != want {
			t.Errorf("%q: room for %d bytes, %v; want %d", config, got, err, want)
		}
	}
	for _, value := range []string{"much", "-1Gi", "101%", "5GB", "%", "[1]"} {
		if _, err := Parse([]byte("evictionSoft:\n  nodefs.available: " + value)); err == nil {
			t.Errorf("the threshold %q is accepted", value)
		}
	}
}

func TestCheckExplains(t *testing.T) {
	d := Disk{Path: "/var/lib/etcd", Free: 20 * gib, Capacity: 100 * gib, Thresholds: Defaults().ImageFS}
	if err := d.Check(4 * gib); err != nil {
		t.Error(err)
	}
	const want = "not enough disk space for /var/lib/etcd: 6144 MiB needed, 20 GiB of 100 GiB free, and 16 GiB must remain free so that the kubelet " +
		"does not evict pods (evictionHard imagefs.available=15%, plus a margin of 1024 MiB); free at least 2048 MiB on that file system, or enlarge it"
	if err := d.Check(6 * gib); !errors.Is(err, ErrNoRoom) || err.Error() != want {
		t.Errorf("got %v\nwant %s", err, want)
	}
}

func TestStatReadsTheServer(t *testing.T) {
	root := t.TempDir()
	d, err := Stat(root, "/var/lib/muster/not/there/yet")
	if err != nil || d.Capacity == 0 || d.highest().Name != "evictionHard imagefs.available=15%" {
		t.Fatalf("without a kubelet: %+v, %v", d, err)
	}
	err = errors.Join(os.MkdirAll(filepath.Join(root, kubeletDir), 0o700),
		os.WriteFile(filepath.Join(root, kubeletConfig), []byte("evictionSoft: {imagefs.available: 1Ei}"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if err := Check(root, "/var/lib/etcd", 1); !errors.Is(err, ErrNoRoom) || !strings.Contains(err.Error(), "imagefs.available=1Ei") {
		t.Errorf("with the images on this file system: %v", err)
	}
	if err := os.Symlink("/proc", filepath.Join(root, imageDir)); err != nil {
		t.Fatal(err)
	}
	if d, err := Stat(root, "/var/lib/etcd"); err != nil || d.highest().Name != "evictionHard nodefs.available=10%" {
		t.Errorf("with the images on another file system: %+v, %v", d, err)
	}
}
