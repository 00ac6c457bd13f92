package main

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/mustermetal/muster/pkg/member"
)

func TestStatusOfABlockedDrain(t *testing.T) {
	now := time.Date(2035, 3, 1, 12, 0, 0, 0, time.UTC)
	w1 := member.Status{Member: member.Member{Name: "w1"}, Time: now, Drain: member.DrainStatus{
		Task: member.TaskUpgrade, Since: now.Add(-40 * time.Minute), RetryAt: now.Add(50 * time.Minute), Reason: "shop/db-0: The disruption budget db needs 2"}}
	var out strings.Builder
	const want = "WARNING: w1: the drain for its upgrade has been blocked for 40 min (next attempt in 50 min): shop/db-0: The disruption budget db needs 2\n"
	if err := writeStatus(&out, serverList{Servers: []member.Status{w1}}, false); err != nil || !strings.Contains(out.String(), want) {
		t.Errorf("%v\n%s", err, &out)
	}

	schema, err := jsonschema.NewCompiler().Compile("../../docs/status.schema.json#/$defs/server/properties/drain")
	if err != nil {
		t.Fatal(err)
	}
	text, _ := json.Marshal(w1.Drain)
	document, _ := jsonschema.UnmarshalJSON(strings.NewReader(string(text)))
	if err := schema.Validate(document); err != nil {
		t.Error(err)
	}
}
