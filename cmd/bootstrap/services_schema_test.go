package main

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/mustermetal/muster/pkg/announce"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/member"
)

// What programs read of Services is what the schemas promise.
func TestServicesFitTheSchemas(t *testing.T) {
	now := time.Date(2026, 12, 22, 12, 0, 0, 0, time.UTC)
	all := serverStatus("w1", "10.99.14.9", member.Worker, member.Ready, time.Hour, decreed("sealed"))
	all.Network = member.NetworkStatus{OldSpeaker: true, Services: &member.ServicesStatus{
		InUse: 5, Addresses: 8, Announced: 4, Excluded: "its Node has a label", LostSince: now, Lost: "refused",
	}}
	all.Network.Withdrawals = &member.Withdrawals{Unplanned: 1, Last: []member.Withdrawal{{Address: netip.MustParseAddr("147.75.40.8"), Time: now, Returned: now, Cause: "why", Planned: true, LastResort: true}}}
	least := all
	least.Network = member.NetworkStatus{Services: &member.ServicesStatus{}}
	all.Upkeep = member.UpkeepStatus{Kubelet: "v1", APIServer: "v1", Ordered: "v2", Task: member.TaskRenewCA, State: member.UpkeepRolledBack, Since: now, Detail: "why"}
	all.Snapshots, all.Etcd, all.Certificates.CAEnd = member.SnapshotStatus{Newest: member.Snapshot{Time: now}, Problem: "why"}, "a learner", now
	for schema, documents := range map[string][]any{
		"status": {serverList{Version: statusVersion, Servers: []member.Status{all, least}}},
		"net": {machine.NetworkReport{
			Version: 1, Speaker: &announce.Status{PlanVersion: 2, Withdrawals: all.Network.Withdrawals},
			Services: []machine.NetworkService{
				{Service: "default/nginx", Address: netip.MustParseAddr("147.75.40.9"), Policy: "Cluster", Announced: true, Since: now},
				{Address: netip.MustParseAddr("147.75.40.10"), Policy: "Local", Since: now, Why: "no ready pod on this server"},
			},
		}},
	} {
		checked, err := jsonschema.NewCompiler().Compile("../../docs/" + schema + ".schema.json")
		mustDo(t, err)
		for _, document := range documents {
			text, err := json.Marshal(document)
			mustDo(t, err)
			filled := strings.Replace(string(text), `"changes":null`, `"changes":[]`, 1) // LookAtNetwork makes the list
			parsed, err := jsonschema.UnmarshalJSON(strings.NewReader(filled))
			mustDo(t, err)
			if err := checked.Validate(parsed); err != nil {
				t.Errorf("%s: %v\n%s", schema, err, text)
			}
		}
	}
}
