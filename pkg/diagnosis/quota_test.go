package diagnosis

import (
	"strings"
	"testing"
	"time"

	"github.com/mustermetal/muster/pkg/member"
)

func TestQuotaWarning(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		name string
		etcd member.EtcdStatus
		kind Kind
		text string
	}{
		{"below 80 %", member.EtcdStatus{Size: 799 * mib, Quota: 1000 * mib}, "", ""},
		{"an earlier agent", member.EtcdStatus{}, "", ""},
		{"full of data", member.EtcdStatus{Size: 850 * mib, SizeInUse: 840 * mib, Quota: 1000 * mib}, EtcdNearQuota, "cp2: etcd's database is at 85 % of its quota (850 of 1000 MiB, 840 MiB in use). At 100 % Kubernetes accepts no changes. Delete objects"},
		{"fragmented", member.EtcdStatus{Size: 800 * mib, SizeInUse: 100 * mib, Quota: 1000 * mib}, EtcdNearQuota, "Defragment the database"},
		{"NOSPACE", member.EtcdStatus{Size: 1000 * mib, Quota: 1000 * mib, Full: true}, EtcdFull, "out of space"},
	} {
		var planes []member.Status
		now := time.Now()
		for _, name := range []string{"cp1", "cp2", "cp3"} {
			planes = append(planes, member.Status{Member: member.Member{Name: name, Role: member.ControlPlane}, Time: now, Since: now, Health: &member.Health{Etcd: &member.EtcdStatus{Leader: true}}})
		}
		planes[1].Health.Etcd = &c.etcd
		causes := Of(planes, true)
		if c.kind == "" && len(causes) > 0 || c.kind != "" && (len(causes) != 1 || causes[0].Kind != c.kind || !strings.Contains(causes[0].Text, c.text)) {
			t.Errorf("%s: got %v, want %q with %q", c.name, causes, c.kind, c.text)
		}
	}
}
