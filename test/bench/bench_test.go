package main

import (
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gopkg.in/yaml.v3"
)

func TestTable(t *testing.T) {
	var b strings.Builder
	missed := table(&b, []result{{"size", 29.2, 30, "MB"}, {"ratio", 1.04, 1, ""}, {"old", 3, noBudget, "s"}})
	want := "WHAT   MEASURED  BUDGET    \nsize   29.20 MB  <= 30 MB  \nratio  1.04      <= 1      MISSED\nold    3.00 s    none      \n"
	if got := b.String(); got != want || missed != 1 {
		t.Errorf("%d missed, table:\n%swant:\n%s", missed, got, want)
	}
}

func TestMedian(t *testing.T) {
	for _, c := range []struct {
		values []float64
		want   float64
	}{{[]float64{3}, 3}, {[]float64{9, 1, 2}, 2}, {[]float64{4, 1, 2, 3}, 2.5}} {
		if got := median(c.values); got != c.want {
			t.Errorf("median(%v) = %v; want %v", c.values, got, c.want)
		}
	}
}

// The script's user-data is cloud-config; keys go to control planes only.
func TestScriptedUserData(t *testing.T) {
	pki, ca, err := authorities(filepath.Join(t.TempDir(), "pki"))
	if err != nil {
		t.Fatal(err)
	}
	if len(pki) < 8 || len(ca) == 0 || len(pki["etcd/ca.key"]) == 0 {
		t.Fatalf("authorities have %d files", len(pki))
	}
	first := known{
		Token: "abcdef.0123456789abcdef", Endpoint: netip.MustParseAddrPort("10.66.0.3:6443"), Name: "cp1", Address: netip.MustParseAddr("10.66.0.3"),
		First: true, Control: true, Pods: netip.MustParsePrefix("10.244.0.0/16"), Services: netip.MustParsePrefix("10.96.0.0/16"), pki: pki,
	}
	control, worker := first, first
	control.First, control.Name = false, "cp2"
	worker.First, worker.Control, worker.Name = false, false, "w1"
	for _, k := range []known{first, control, worker} {
		data, err := k.userData()
		if err != nil {
			t.Fatal(err)
		}
		var c struct {
			Files []struct{ Path string } `yaml:"write_files"`
			Run   [][]string              `yaml:"runcmd"`
		}
		if err := yaml.Unmarshal(data, &c); err != nil {
			t.Fatalf("%s: %v", k.Name, err)
		}
		keys := 0
		for _, f := range c.Files {
			if strings.HasPrefix(f.Path, "/etc/kubernetes/pki/") {
				keys++
			}
		}
		if (keys == len(pki)) != k.Control || (c.Run[0][2] == "init") != k.First {
			t.Errorf("%s gets %d of %d keys and runs %q", k.Name, keys, len(pki), c.Run)
		}
		var config strings.Builder
		if err := kubeadmTemplate.Execute(&config, k); err != nil {
			t.Fatal(err)
		}
		if err := yaml.NewDecoder(strings.NewReader(config.String())).Decode(new(any)); err != nil {
			t.Errorf("%s: %v in\n%s", k.Name, err, config.String())
		}
	}
}

func TestDraw(t *testing.T) {
	const s = time.Second
	var b strings.Builder
	draw(&b, []way{{"cp1", 2 * s, 3 * s, 6 * s, 8 * s}, {"cp2", 2 * s, 6 * s, 12 * s, 10 * s}, {"w1", 3 * s, 6 * s, 7 * s, 9 * s}}, time.Minute)
	for _, want := range []string{"* cp1     bb.KKKnn ", "* cp2     bb....KKKKKK ", "  w1      bbb...Knn ", ". answers after 60.0 s"} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("expected %q in\n%s", want, b.String())
		}
	}
}
