package cluster

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// withPrograms is a revision that orders another version of Kubernetes.
func withPrograms(names ...string) Cluster {
	c, _ := ParseSpec("c.yaml", []byte(good), Beside{})
	for _, n := range names {
		name, version, _ := strings.Cut(n, " ")
		c.Programs = append(c.Programs, Pin{Name: name, Version: version, URLs: []string{"https://dl.k8s.io/" + name}, AMD64: Digest{SHA256: sum, Size: 42}})
	}
	return c
}

// TestPrograms: a revision has them, the operator's file does not, and agents of earlier
// releases read over them.
func TestPrograms(t *testing.T) {
	for _, row := range []struct {
		name  string
		names []string
		want  []string // words of the problems
	}{
		{"an order, beside what runs", []string{"kubeadm v1.36.8", "kubectl v1.36.8", "kubelet v1.36.8", "images-site v1.36.8", "kubeadm v1.36.3", "kubectl v1.36.3", "kubelet v1.36.3"}, nil},
		{"one twice", []string{"kubeadm v1.36.8", "kubeadm v1.36.8"}, []string{"kubeadm v1.36.8 is listed twice"}},
		{"without a version", []string{"kubeadm"}, []string{`"" is not a valid version`}},
		{"something else", []string{"runc v1.4.3"}, []string{`"runc" is neither a Kubernetes binary`}},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := withPrograms(row.names...)
			text, err := MarshalSpec(Shared(c))
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(text)) {
				if strings.Contains(line, "programs:") && !strings.HasPrefix(line, laterMark) {
					t.Errorf("agents of the release 45a8af9 would read %q", line)
				}
			}
			back, problems := ParseSpec("c.yaml", text, Beside{})
			if diff := cmp.Diff(c.Programs, back.Programs); diff != "" {
				t.Errorf("(-want +got)\n%s", diff)
			}
			if len(problems) != len(row.want) {
				t.Fatalf("problems %v, want %q", problems, row.want)
			}
			for i, w := range row.want {
				if !strings.Contains(problems[i].String(), w) {
					t.Errorf("%v, want %q", problems[i], w)
				}
			}
		})
	}
	data, err := Marshal(Shared(withPrograms("kubeadm v1.36.8")))
	if err != nil {
		t.Fatal(err)
	}
	for name, parse := range map[string]func() []Problem{
		"userdata check": func() []Problem { _, p := Parse("c.yaml", data); return p },
		"bootstrap apply": func() []Problem {
			_, p := ParseSpec("c.yaml", data, Beside{Read: func(string) ([]byte, error) { return nil, nil }})
			return p
		},
	} {
		if err := Err(parse()); err == nil || !strings.Contains(err.Error(), "programs: must not be set in the cluster file") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
