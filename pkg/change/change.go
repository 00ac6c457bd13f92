// Package change compares two cluster files and says how far each difference
// reaches: running servers apply it, only new servers get it, or it takes a new
// cluster.
//
// Floor 1, for muster's own programs.
package change

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
)

// Effect is how far a change reaches.
type Effect string

// Effects, from the lightest.
const (
	// Apply: the servers of a running cluster apply it.
	Apply Effect = "apply"
	// NewServers: only servers that boot with new user-data get it.
	NewServers Effect = "later-servers"
	// NewCluster: it was decided when the cluster formed and cannot change.
	NewCluster Effect = "new-cluster"
)

// Change is one field that differs.
type Change struct {
	Path   string `json:"path"`          // spec.static[cp1].addresses
	Old    string `json:"old,omitempty"` // empty: it was not there; secrets are hidden
	New    string `json:"new,omitempty"` // empty: it is not there
	Effect Effect `json:"effect"`
	Why    string `json:"why"`
}

// Between lists what differs between two cluster files, in the order of the types.
// Elements of a list are the same when their names are.
func Between(was, is cluster.Cluster) []Change {
	d := differ{orders: isPinned(is)}
	d.value("", "", sideOf(was), sideOf(is))
	return d.changes
}

// isPinned says whether the programs of a file's version of Kubernetes are pinned, in a
// revision or by its lock file.
func isPinned(c cluster.Cluster) bool {
	c.Programs = append(c.LockedPrograms(), c.Programs...)
	return len(c.ProgramsOf(c.Spec.Kubernetes.Version)) > 0
}

// Worst is the farthest reaching effect of some changes, "" of none.
func Worst(changes []Change) Effect {
	worst := Effect("")
	for _, c := range changes {
		if rank(c.Effect) > rank(worst) {
			worst = c.Effect
		}
	}
	return worst
}

// Reconfigures reports whether any of the changes restarts Kubernetes components.
func Reconfigures(changes []Change) bool {
	return slices.ContainsFunc(changes, func(c Change) bool { return c.Why == restartsControlPlanes || c.Why == restartsNodes })
}

func rank(e Effect) int { return slices.Index([]Effect{"", Apply, NewServers, NewCluster}, e) }

// titles of the effects, in the order in which they are told.
var titles = []struct {
	effect Effect
	title  string
}{
	{NewCluster, "Cannot be applied to a running cluster:"},
	{NewServers, "Applies only to servers that boot with new user-data:"},
	{Apply, "Can be applied to a running cluster, which restarts the agents:"},
}

// Text tells changes to a person.
func Text(changes []Change) string {
	var b strings.Builder
	for _, t := range titles {
		title := t.title + "\n"
		for _, c := range changes {
			if c.Effect != t.effect {
				continue
			}
			b.WriteString(title)
			title = ""
			fmt.Fprintf(&b, "  %s: %s -> %s\n      %s\n", c.Path, orNothing(c.Old), orNothing(c.New), c.Why)
		}
	}
	if len(changes) == 0 {
		b.WriteString("no differences\n")
	}
	return b.String()
}

func orNothing(value string) string {
	if value == "" {
		return "(unset)"
	}
	return value
}

type differ struct {
	changes []Change
	orders  bool // another version of Kubernetes is an order
}

// side is a value of one of the two cluster files, and what people see of it.
type side struct{ v, shown reflect.Value }

func sideOf(c cluster.Cluster) side {
	c.Spec.Upkeep.Snapshots, c.Spec.Upkeep.Reboots = c.Spec.Upkeep.Snapshots.WithDefaults(), cmp.Or(c.Spec.Upkeep.Reboots, cluster.RebootsNever)
	shown := cluster.Shown(c)
	shown.Secret, shown.AcceptSecret, shown.APIToken = c.Secret, c.AcceptSecret, c.APIToken // text hides them
	return side{reflect.ValueOf(c), reflect.ValueOf(shown)}
}

func (s side) field(i int) side { return side{s.v.Field(i), s.shown.Field(i)} }

// value compares two values at a path; field is the path without the names of
// elements, as the table of effects has it.
func (d *differ) value(path, field string, was, is side) {
	t := was.v.Type()
	switch {
	case t.Kind() == reflect.Struct && !isWord(t):
		for i := range t.NumField() {
			key, _, _ := strings.Cut(t.Field(i).Tag.Get("yaml"), ",")
			d.value(join(path, key), join(field, key), was.field(i), is.field(i))
		}
	case field == "programs": // a line of digests for each would tell people nothing
		if !equal(was.v, is.v) {
			d.changes = append(d.changes, Change{Path: path, Old: pinned(was.v), New: pinned(is.v), Effect: Apply, Why: rules["programs[]"].why})
		}
	case field == "runtime":
		d.runtime(was.v.Interface().([]cluster.Pin), is.v.Interface().([]cluster.Pin))
	case isListOfStructs(t):
		d.list(path, field+"[]", was, is)
	case !equal(was.v, is.v):
		d.add(path, field, was, is)
	}
}

// list compares lists of structs element by element.
func (d *differ) list(path, field string, was, is side) {
	before, after := byName(was.v), byName(is.v)
	shownBefore, shownAfter := byName(was.shown), byName(is.shown)
	nothing := side{reflect.Zero(was.v.Type().Elem()), reflect.Zero(was.v.Type().Elem())}
	for _, name := range before.order {
		at, old := path+"["+name+"]", side{before.named[name], shownBefore.named[name]}
		if e, there := after.named[name]; there {
			d.value(at, field, old, side{e, shownAfter.named[name]})
		} else {
			d.add(at, field, old, nothing)
		}
	}
	for _, name := range after.order {
		if _, there := before.named[name]; !there {
			d.add(path+"["+name+"]", field, nothing, side{after.named[name], shownAfter.named[name]})
		}
	}
}

func (d *differ) add(path, field string, was, is side) {
	r, known := ruleOf(field)
	if !known { // the test of the table keeps this from happening
		r = rule{NewCluster, "this key is unknown to this release"}
	}
	if selectsRuntime(path) {
		r = rules["runtime[]"]
	}
	if field == "spec.servers.controlPlanes" && is.v.Int() < was.v.Int() {
		r.why = fmt.Sprintf(fewer, is.v.Int())
	}
	if d.orders && field == "spec.kubernetes.version" {
		r = ordered
	}
	if field == "spec.kubernetes.oidc.issuer" && (was.v.IsZero() || is.v.IsZero()) {
		r.why = restartsControlPlanes // a flag comes or goes
	}
	d.changes = append(d.changes, Change{Path: path, Old: text(was.shown), New: text(is.shown), Effect: r.effect, Why: r.why})
}

// pinned names the programs in a list of pins.
func pinned(list reflect.Value) string {
	var names []string
	for _, p := range list.Interface().([]cluster.Pin) {
		names = append(names, p.Name+" "+p.Version)
	}
	return strings.Join(names, ", ")
}

// elements of a list by their names.
type elements struct {
	order []string
	named map[string]reflect.Value
}

// byName finds what tells the elements of a list apart: the first field that
// people would name them by, else their place.
func byName(list reflect.Value) elements {
	e := elements{named: map[string]reflect.Value{}}
	for i := range list.Len() {
		item := list.Index(i)
		name := ""
		for _, key := range []string{"ID", "Hostname", "Name", "Address", "Port", "PeerIPs"} {
			if f := item.FieldByName(key); name == "" && f.IsValid() && !f.IsZero() {
				name = text(f)
			}
		}
		if _, twice := e.named[name]; twice || name == "" {
			name = fmt.Sprint(i)
		}
		e.order = append(e.order, name)
		e.named[name] = item
	}
	return e
}

// isWord says that a struct is written as one word.
func isWord(t reflect.Type) bool {
	return t == reflect.TypeFor[netip.Addr]() || t == reflect.TypeFor[netip.Prefix]()
}

func isListOfStructs(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Struct && !isWord(t.Elem())
}

// equal says that two values mean the same: an empty list is none.
func equal(a, b reflect.Value) bool {
	if k := a.Kind(); (k == reflect.Slice || k == reflect.Map) && a.Len() == 0 && b.Len() == 0 {
		return true
	}
	return reflect.DeepEqual(a.Interface(), b.Interface())
}

// text is a value on one line, without secrets, "" for nothing.
func text(v reflect.Value) string {
	if v.IsZero() || (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0 {
		return ""
	}
	return cluster.Line(v.Interface())
}

func join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}
