package services

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// stored is a Service as an API server of Kubernetes v1.36.3 returns it, shortened.
const stored = `{"apiVersion":"v1","kind":"Service","metadata":{"name":"ingress","namespace":"web",
"uid":"f2f0b8a2-6c4b-4bb3-9b0c-0d5e53a3f0a1","resourceVersion":"1534","creationTimestamp":"2026-12-22T10:11:12Z",
"annotations":{"metallb.io/address-pool":"public","example.net/note":"x"},
"managedFields":[{"manager":"kubectl-create","operation":"Update","apiVersion":"v1","time":"2026-12-22T10:11:12Z","fieldsType":"FieldsV1","fieldsV1":{"f:spec":{"f:type":{}}}},
{"manager":"controller","operation":"Update","apiVersion":"v1","time":"2026-12-22T10:11:13Z","fieldsType":"FieldsV1","fieldsV1":{"f:status":{"f:loadBalancer":{"f:ingress":{}}}},"subresource":"status"}]},
"spec":{"allocateLoadBalancerNodePorts":true,"clusterIP":"10.96.4.5","externalTrafficPolicy":"Local","healthCheckNodePort":31999,
"ipFamilies":["IPv6","IPv4"],"ipFamilyPolicy":"PreferDualStack","loadBalancerClass":"muster.dev/bgp","loadBalancerIP":"147.75.40.9",
"ports":[{"name":"https","nodePort":30443,"port":443,"protocol":"TCP","targetPort":8443},{"port":443,"protocol":"UDP"}],
"selector":{"app":"ingress"},"type":"LoadBalancer"},
"status":{"loadBalancer":{"ingress":[{"ip":"147.75.40.9","ipMode":"VIP"},{"hostname":"lb.example.net"},{"ip":"2604:1380::9"}]}}}`

func TestUnmarshal(t *testing.T) {
	want := Service{
		Namespace: "web", Name: "ingress", UID: "f2f0b8a2-6c4b-4bb3-9b0c-0d5e53a3f0a1", Version: "1534",
		Created: time.Date(2026, 12, 22, 10, 11, 12, 0, time.UTC), Class: Class,
		Families: []int{6, 4}, FamilyPolicy: "PreferDualStack", Local: true, HealthPort: 31999,
		Ports: []Port{{"TCP", 443}, {"UDP", 443}}, Selector: map[string]string{"app": "ingress"}, Wanted: "147.75.40.9",
		Annotations: map[string]string{"metallb.io/address-pool": "public"},
		Addresses:   []netip.Addr{netip.MustParseAddr("147.75.40.9"), netip.MustParseAddr("2604:1380::9")},
		Writer:      "controller",
	}
	var got Service
	if err := json.Unmarshal([]byte(stored), &got); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got, cmpopts.EquateComparable(netip.Addr{})); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
	if got.String() != "web/ingress" {
		t.Errorf("it is called %s", &got)
	}
}

// TestUnmarshalRefuses what no API server can hold: a name becomes a path, a UID an
// annotation.
func TestUnmarshalRefuses(t *testing.T) {
	for _, row := range []struct{ old, new, want string }{
		{`"name":"ingress"`, `"name":".."`, "invalid name"},
		{`"namespace":"web"`, `"namespace":""`, "invalid name"},
		{`"namespace":"web"`, `"namespace":"web/services"`, "invalid name"},
		{`"uid":"f2f0b8a2-6c4b-4bb3-9b0c-0d5e53a3f0a1"`, `"uid":"a\nb"`, "uid"},
		{`"resourceVersion":"1534"`, `"resourceVersion":""`, "resourceVersion"},
		{`"IPv6"`, `"IPv5"`, "ipFamilies"},
		{`"port":443`, `"port":70000`, "port"},
	} {
		text := strings.Replace(stored, row.old, row.new, 1)
		if text == stored {
			t.Fatalf("%s is not in the object", row.old)
		}
		var s Service
		if err := json.Unmarshal([]byte(text), &s); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%s: %v, expected an error about %s", row.new, err, row.want)
		}
	}
}

func TestOurs(t *testing.T) {
	for _, row := range []struct {
		class    string
		any, own bool
	}{{"", true, false}, {Class, true, true}, {"metallb.io/metallb", false, false}} {
		s := Service{Class: row.class}
		if s.Ours(false) != row.any || s.Ours(true) != row.own {
			t.Errorf("class %q: %v, and with class: own %v", row.class, s.Ours(false), s.Ours(true))
		}
	}
}
