package kubeadm

import (
	"strings"
	"testing"
)

// Servers without a turn uncordon all the time, so a person's cordon must survive that.
func TestCordonForUpkeep(t *testing.T) {
	k, h := setUp(t)
	h.node()
	r := &registering{host: h}
	h.api.Config.Handler = r
	step := func(cordon, cordoned, marked bool) {
		t.Helper()
		if err := k.CordonForUpkeep(t.Context(), "cp1", cordon); err != nil {
			t.Fatal(err)
		}
		node := r.objects.Get(ownNode)
		if strings.Contains(node, `"unschedulable":true`) != cordoned || strings.Contains(node, annotationCordoned) != marked {
			t.Errorf("after cordon=%t the node is %s", cordon, node)
		}
	}
	r.objects.Set(ownNode, `{"metadata":{"name":"cp1"},"spec":{}}`)
	step(true, true, true)
	step(true, true, true)
	step(false, false, false)

	r.objects.Set(ownNode, `{"metadata":{"name":"cp1"},"spec":{"unschedulable":true}}`)
	step(false, true, false)
	step(true, true, false)
	step(false, true, false)
}
