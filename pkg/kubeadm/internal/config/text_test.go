package config

import (
	"slices"
	"testing"

	"gopkg.in/yaml.v3"
)

func TestFlagValuesSurviveEncoding(t *testing.T) {
	args := []Arg{{Name: "a", Value: "\n  x\n"}, {Name: "b", Value: " x\ny\n\n"}, {Name: "c", Value: "<<"}}
	edited := &yaml.Node{Kind: yaml.MappingNode}
	if _, err := AddAPIServerFlags(edited, args); err != nil {
		t.Fatal(err)
	}
	for _, document := range []any{edited, map[string]any{"apiServer": map[string]any{"extraArgs": args}}} {
		data, err := marshalDocuments(document)
		if err != nil {
			t.Fatal(err)
		}
		var got map[string]map[string][]Arg
		if err := yaml.Unmarshal(data, &got); err != nil || !slices.Equal(got["apiServer"]["extraArgs"], args) {
			t.Errorf("got %q, %v from\n%s", got, err, data)
		}
	}
}
