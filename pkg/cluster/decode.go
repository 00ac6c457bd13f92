package cluster

import (
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"gopkg.in/yaml.v3"
)

// Parse reads an operator's cluster file: strictly, with defaults filled in, and
// validated. It reports every problem that it finds, in the order of the file;
// the cluster is good when none of them is an error (see Err). name stands in
// the problems as the file's.
func Parse(name string, data []byte) (Cluster, []Problem) {
	return parse(name, data, false, Beside{})
}

// Beside is what lies beside an operator's cluster file.
type Beside struct {
	Lock *Lock // nil when there is none
	// Read gets the content of a file by its path from where the cluster file is; nil
	// when nothing can be read there.
	Read func(path string) ([]byte, error)
	// Formed says that it is for a cluster that has formed, which may have more control
	// planes than servers founded it.
	Formed bool
	// noLock: what servers install is not asked for.
	noLock bool
}

// ParseBeside is Parse with what lies beside the cluster file: the artefacts and
// the agent have the digests of the lock file, and the files that it names become
// part of the cluster. A lock that is not what the cluster file asks for is an error
// where the file asks.
func ParseBeside(name string, data []byte, beside Beside) (Cluster, []Problem) {
	return parse(name, data, false, beside)
}

// ParseServer reads the copy that lies on a server: the same format, with the
// cluster's secret in it.
func ParseServer(name string, data []byte) (Cluster, []Problem) {
	return parse(name, withLater(data), true, Beside{})
}

func parse(name string, data []byte, server bool, beside Beside) (Cluster, []Problem) {
	var c Cluster
	d := newDecoder(name, data)
	d.stored = server || beside.noLock && beside.Read == nil
	data = Text(data)
	if root := d.document(data, Kind); root != nil && d.bounded(root, d.stored) {
		d.value(root, "", "", reflect.ValueOf(&c).Elem())
		c = withDefaults(c)
		v := validator{report: d.report, Cluster: c, formed: beside.Formed || c.Spec.Join.CA != "", unlocked: beside.noLock}
		v.stored = d.stored
		if !v.withinLimits() {
			problems := d.asWritten(v.sorted())
			excerpts(problems, data)
			return c, problems
		}
		if beside.Lock != nil {
			v.apply(beside.Lock)
		}
		v.uuids()
		v.validate(server)
		v.locked(server, beside.Lock != nil || beside.noLock)
		v.configurationRevision(server || beside.noLock && beside.Read == nil)
		v.programs(server || beside.noLock && beside.Read == nil)
		v.runtime(d.stored, beside.noLock && beside.Lock != nil)
		v.addons(beside.Read)
		v.outbound(beside.Read)
		v.hasImages(beside.Lock)
		v.consistency()
		if !beside.Formed { // its kubelets have the flag, or not, whatever the file says
			v.cloud()
		}
		if !server && (beside.Read != nil || !beside.noLock) { // a spec of which agents have a copy was checked when it was applied
			v.served(beside)
		}
		c, d.report = v.Cluster, v.report
	}
	problems := d.asWritten(d.sorted())
	excerpts(problems, data)
	return c, problems
}

// decoder walks YAML nodes along Go types. yaml.v3 itself forgets the places of
// its type errors and silently ignores a second document.
type decoder struct {
	report
	stored   bool // as validator.stored
	expanded int  // list elements that spellings have added
}

// newDecoder begins the report on a file, with how it was saved.
func newDecoder(name string, data []byte) decoder {
	d := decoder{report: report{file: name, values: map[string]place{}, keys: map[string]place{}, broken: map[string]bool{}}}
	d.written = map[string]string{}
	d.saved(data)
	return d
}

// refuse reports an error at a node and remembers that path has no value.
func (d *decoder) refuse(n *yaml.Node, path, hint, format string, args ...any) {
	d.add(SeverityError, place{n.Line, n.Column}, path, hint, fmt.Sprintf(format, args...))
	d.broken[path] = true
}

var (
	prefixType   = reflect.TypeFor[netip.Prefix]()
	addrType     = reflect.TypeFor[netip.Addr]()
	durationType = reflect.TypeFor[time.Duration]()
	endpointType = reflect.TypeFor[Endpoint]()
	secretType   = reflect.TypeFor[Secret]()
)

const (
	privateKeyMark    = "PRIVATE KEY-----"
	typographicDashes = "–—−•·"
)

// value decodes a node into v. tag is the struct tag of the field that v is.
func (d *decoder) value(n *yaml.Node, path string, tag reflect.StructTag, v reflect.Value) {
	if n.Kind == yaml.AliasNode || n.Anchor != "" {
		hint := "repeat the value instead"
		if n.Anchor != "" {
			hint = "remove &" + abbreviate(n.Anchor) + "; repeat the value wherever it is needed"
		}
		if isNull(n) {
			hint = "a value that begins with & must be quoted"
		}
		d.refuse(n, path, hint, "anchors and aliases are not supported")
		return
	}
	if strings.Contains(n.Value, privateKeyMark) {
		d.refuse(n, path, "remove it; muster creates the cluster's keys on the servers", "contains a private key, which would be exposed to anyone who can read the user-data")
		return
	}
	d.values[path] = place{n.Line, n.Column}
	if v.Type() == endpointType && n.Kind == yaml.ScalarNode && n.Tag == "!!str" {
		v.Set(reflect.ValueOf(Endpoint{Address: n.Value}))
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		if v.Type() == prefixType || v.Type() == addrType {
			d.scalar(n, path, tag, v)
		} else if n.Kind == yaml.MappingNode || isNull(n) {
			d.structure(n, path, v)
		} else if hint, message := ambiguity(n, v.Type()); message != "" {
			d.refuse(n, path, hint, "%s %s", quoted(n), message)
		} else {
			d.refuse(n, path, asMapping(v.Type(), path, n), "expected a mapping, got %s", describe(n))
		}
	case reflect.Slice:
		d.list(n, path, tag, v)
	case reflect.Map:
		d.mapping(n, path, tag, v)
	case reflect.Pointer:
		d.value(n, path, tag, pointTo(v))
	case reflect.Interface:
		d.free(n, path, v)
	default:
		d.scalar(n, path, tag, v)
	}
}

// pointTo gives a pointer a zero value to point to.
func pointTo(v reflect.Value) reflect.Value {
	v.Set(reflect.New(v.Type().Elem()))
	return v.Elem()
}

// structure decodes a mapping (or nothing, when n is null) into a struct and
// reports what is unknown, given twice, or missing.
func (d *decoder) structure(n *yaml.Node, path string, v reflect.Value) {
	fields := map[string]int{}
	for i := range v.NumField() {
		fields[fieldKey(v.Type().Field(i))] = i
	}
	if _, is := fields["on"]; is {
		for i := 0; i < len(n.Content); i += 2 {
			if strings.EqualFold(n.Content[i].Value, "true") { // as programs with YAML 1.1 write the key on
				n.Content[i].Value = "on"
			}
		}
	}
	var meant []string // by keys that are unknown
	seen := d.pairs(n, path, func(key string, kn, vn *yaml.Node) {
		i, ok := fields[key]
		if !ok {
			meant = append(meant, d.unknown(kn, n, path, v.Type()))
			d.broken[join(path, key)] = true // what it shall say is not known
			return
		}
		f := v.Type().Field(i)
		if isNull(vn) && vn.Anchor == "" && !containsOthers(f.Type) {
			if f.Tag.Get("required") != "" {
				d.refuse(vn, join(path, key), exampleOf(key, f.Tag), "has no value")
			} else if vn.Value == "" {
				d.refuse(vn, join(path, key), "set a value, or remove the key", "has no value")
			} else {
				d.refuse(vn, join(path, key), "remove the key, or use \""+vn.Value+"\" in quotes for the literal string", "%s is a null value in YAML", vn.Value)
			}
			return
		}
		d.value(d.canonical(vn, join(path, key), v.Type(), f), join(path, key), f.Tag, v.Field(i))
	})
	for _, key := range meant {
		if key != "" && !seen[key] {
			d.broken[join(path, key)] = true // do not also call it missing
		}
	}
	for i := range v.NumField() {
		f := v.Type().Field(i)
		key := fieldKey(f)
		_, present := d.values[join(path, key)]
		switch {
		case f.Tag.Get("required") != "" && (!seen[key] || isEmptyList(v.Field(i))):
			d.missing(join(path, key), exampleOf(key, f.Tag))
		case !present && f.Type.Kind() == reflect.Struct && !strings.Contains(f.Tag.Get("yaml"), "omitempty") && !isScalarStruct(f.Type):
			d.structure(&yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null"}, join(path, key), v.Field(i))
		}
	}
}

// isEmptyList says that v is a list without elements: present, yet nothing.
func isEmptyList(v reflect.Value) bool { return v.Kind() == reflect.Slice && v.Len() == 0 }

// pairs calls each for the pairs of a mapping and reports keys given twice. It
// returns the keys that it saw.
func (d *decoder) pairs(n *yaml.Node, path string, each func(key string, kn, vn *yaml.Node)) map[string]bool {
	first := map[string]*yaml.Node{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		kn, vn := n.Content[i], n.Content[i+1]
		if kn.Kind != yaml.ScalarNode {
			d.refuse(kn, path, "use the form `key: value`", "a key must be a scalar, got %s", describe(kn))
			continue
		}
		key := kn.Value
		if old := first[key]; old != nil {
			d.add(SeverityError, place{kn.Line, kn.Column}, join(path, abbreviate(key)), "keep one of them", fmt.Sprintf("duplicate key, first defined on line %d", old.Line))
			continue
		}
		first[key] = kn
		d.keys[join(path, key)] = place{kn.Line, kn.Column}
		each(key, kn, vn)
	}
	seen := map[string]bool{}
	for key := range first {
		seen[key] = true
	}
	return seen
}

// list decodes a sequence.
func (d *decoder) list(n *yaml.Node, path string, tag reflect.StructTag, v reflect.Value) {
	if isNull(n) {
		return
	}
	if n.Kind != yaml.SequenceNode {
		first := n.Value
		if len(n.Content) > 0 {
			first = n.Content[0].Value
		}
		if strings.IndexAny(first, typographicDashes) == 0 {
			d.refuse(n, path, "replace it with - followed by a space", "expected a list, but the value begins with the typographic character %c instead of a hyphen", []rune(first)[0])
			return
		}
		d.refuse(n, path, asList(v.Type().Elem(), path, n), "expected a list, got %s", describe(n))
		return
	}
	v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
	for i, item := range n.Content {
		at := fmt.Sprintf("%s[%d]", path, i)
		d.keys[at] = place{item.Line, item.Column}
		if isNull(item) && v.Type().Elem().Kind() != reflect.Interface {
			d.refuse(item, at, "remove it, or set a value", "list element is empty")
			continue
		}
		d.value(item, at, tag, v.Index(i))
	}
}

// mapping decodes a mapping with free keys.
func (d *decoder) mapping(n *yaml.Node, path string, tag reflect.StructTag, v reflect.Value) {
	if isNull(n) {
		return
	}
	if n.Kind != yaml.MappingNode {
		d.refuse(n, path, asPairs(v.Type(), n), "expected a mapping, got %s", describe(n))
		return
	}
	v.Set(reflect.MakeMap(v.Type()))
	d.pairs(n, path, func(key string, _, vn *yaml.Node) {
		element := reflect.New(v.Type().Elem()).Elem()
		d.value(vn, join(path, key), tag, element)
		v.SetMapIndex(reflect.ValueOf(key), element)
	})
}

// free decodes what is passed on to others unchecked: anything that JSON can say.
func (d *decoder) free(n *yaml.Node, path string, v reflect.Value) {
	switch n.Kind {
	case yaml.MappingNode:
		m := map[string]any{}
		d.mapping(n, path, "", reflect.ValueOf(&m).Elem())
		v.Set(reflect.ValueOf(m))
	case yaml.SequenceNode:
		var l []any
		d.list(n, path, "", reflect.ValueOf(&l).Elem())
		v.Set(reflect.ValueOf(l))
	default:
		if is, ok := truth(n); ok { // Kubernetes reads its own files so
			v.Set(reflect.ValueOf(is))
			return
		}
		var x any
		switch err := n.Decode(&x); {
		case n.Tag == "!!timestamp":
			v.Set(reflect.ValueOf(n.Value)) // JSON has no times; what they are passed to wants text
		case err != nil || !isPlain(x):
			d.refuse(n, path, "remove it, or use a string, a number, a boolean, a list or a mapping", "unsupported value %s", describe(n))
		case x != nil:
			v.Set(reflect.ValueOf(x))
		}
	}
}

// ofServers are the keys that only the copy on a server has.
var ofServers = map[string]bool{"secret": true, "acceptSecret": true, "apiToken": true, "lock": true, "programs": true, "runtime": true, "configurationRevision": true}

// keysOf lists the keys of a struct type in their order.
func keysOf(t reflect.Type) []string {
	var keys []string
	for i := range t.NumField() {
		if key := fieldKey(t.Field(i)); !ofServers[key] { // never offered to operators
			keys = append(keys, key)
		}
	}
	return keys
}

// fieldKey is the key of a struct field in the file.
func fieldKey(f reflect.StructField) string {
	key, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
	return key
}

// isScalarStruct says that a struct type is written as one word.
func isScalarStruct(t reflect.Type) bool { return t == prefixType || t == addrType }

// containsOthers says that a value of type t holds further keys or elements, so
// that nothing after its key means that all of them are commented out.
func containsOthers(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Struct:
		return !isScalarStruct(t)
	case reflect.Slice, reflect.Map, reflect.Interface:
		return true
	}
	return false
}

// exampleOf is the hint for a key that is missing.
func exampleOf(key string, tag reflect.StructTag) string {
	if allowed := strings.Fields(tag.Get("allowed")); len(allowed) == 1 {
		return "set " + key + ": " + allowed[0]
	} else if len(allowed) > 1 {
		return "allowed: " + strings.Join(allowed, ", ")
	}
	return "for example " + key + ": " + tag.Get("example")
}

// sortedKeys lists the keys of a map in a stable order.
func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
