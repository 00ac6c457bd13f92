package released

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// schemaSamples are values of each kind that the cluster file has.
var schemaSamples = []any{
	nil, true, 0, 1, "name-1", "10.0.0.1", "fd00::1", "10.0.0.0/8", "fd00::/64", "api.example.net:6443", "[fd00::1]:6443", "1h30m", "1.5s", "500ms",
	map[string]any{},
}

// compareClusterSchemas checks that today's schema has every key of a release's, and accepts the
// values that it accepted. The JSON of the two cannot be compared, because accepting another
// spelling changes a key's type or wraps it in anyOf.
func compareClusterSchemas(t *testing.T, former, today string) {
	compiler, documents := jsonschema.NewCompiler(), map[string]map[string]any{}
	for name, bin := range map[string]string{"former.json": former, "today.json": today} {
		out, _, _ := runLine(t, bin, t.TempDir(), "userdata schema")
		document, err := jsonschema.UnmarshalJSON(strings.NewReader(out))
		if err != nil {
			t.Fatal(err)
		}
		documents[name], _ = document.(map[string]any)
		delete(documents[name], "$id") // both have the same one
		if err := compiler.AddResource(name, document); err != nil {
			t.Fatal(err)
		}
	}
	objects := []string{""}
	definitions, _ := documents["former.json"]["$defs"].(map[string]any)
	for name := range definitions {
		objects = append(objects, "/$defs/"+name)
	}
	for _, at := range objects {
		before := compiler.MustCompile("former.json#" + at)
		now, err := compiler.Compile("today.json#" + at)
		if err != nil {
			t.Errorf("%s is missing: %v", at, err)
			continue
		}
		for _, key := range now.Required {
			if !slices.Contains(before.Required, key) {
				t.Errorf("%s: %s is now required", at, key)
			}
		}
		for _, key := range slices.Sorted(maps.Keys(before.Properties)) {
			if now.Properties[key] == nil {
				t.Errorf("%s: %s is missing", at, key)
				continue
			}
			for _, value := range valuesFor(before.Properties[key]) {
				if err := now.Properties[key].Validate(value); err != nil && before.Properties[key].Validate(value) == nil {
					t.Errorf("%s: %s no longer accepts %v: %v", at, key, value, err)
				}
			}
		}
	}
}

// valuesFor returns the samples and the values that s names, each also in a list and in a mapping.
func valuesFor(s *jsonschema.Schema) (all []any) {
	values := slices.Concat(schemaSamples, s.Examples)
	if s.Enum != nil {
		values = append(values, s.Enum.Values...)
	}
	if s.Maximum != nil {
		values = append(values, s.Maximum.Num().Int64())
	}
	for _, v := range values {
		all = append(all, v, []any{v}, map[string]any{"key": v})
	}
	return all
}
