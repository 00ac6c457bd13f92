package cluster

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"reflect"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"gopkg.in/yaml.v3"
)

var largeSize = flag.Int("large-size", 0, "bytes per file in TestLargeFiles (default 16 KiB with -short, otherwise MaxBytes)")

// A filling writes the elements of a list, or the entries of a mapping.
type filling struct {
	name    string
	element func(t reflect.Type, key string, i int) string
}

var fillings = []filling{
	{"equal", func(t reflect.Type, key string, _ int) string { return sampleOf(t, key, 0) }},
	{"distinct", sampleOf},
	{"broken", func(t reflect.Type, key string, i int) string {
		if t.Kind() == reflect.Struct && !isScalarStruct(t) { // an unknown key inside each element
			return fmt.Sprintf("{k%d: 1, %s", i, sampleOf(t, key, i)[1:])
		}
		return []string{"[]", fmt.Sprint("_", i)}[i%2]
	}},
}

// sampleOf returns the ith value of a type in flow style. It is valid where that is easy, so
// that checks do not stop early.
func sampleOf(t reflect.Type, key string, i int) string {
	address := fmt.Sprintf("10.%d.%d.%d", 1+i>>16, i>>8&255, i&255)
	switch {
	case t == addrType:
		return address
	case t == prefixType:
		return address + "/32"
	case t.Kind() == reflect.Slice:
		return "[" + sampleOf(t.Elem(), key, i) + "]"
	case t.Kind() == reflect.Map:
		return "{k: " + sampleOf(t.Elem(), key, i) + "}"
	case t.Kind() == reflect.Struct:
		return sampleStruct(t, i, "", "")
	case t.Kind() == reflect.Bool:
		return "true"
	case t.Kind() != reflect.String && t.Kind() != reflect.Interface:
		return fmt.Sprint(30000 + i%2000)
	case key == "urls" || key == "mirrors" || key == "url":
		return "http://" + address + "/f"
	case key == "sha256" || key == "electors" || key == "hardware":
		return fmt.Sprintf("a%0*x", map[bool]int{true: 63, false: 31}[key == "sha256"], i)
	case key == "from" || key == "to":
		return "02:00"
	case strings.HasSuffix(key, "Path"):
		return fmt.Sprint("/p", i)
	}
	return fmt.Sprint("n", i)
}

// optional has the keys that make a sample valid beside the required ones.
var optional = map[reflect.Type]string{
	reflect.TypeFor[StaticServer](): "match id hostname addresses", reflect.TypeFor[StaticMatch](): "hostname",
	reflect.TypeFor[NodeRule](): "match labels", reflect.TypeFor[NodeMatch](): "hostname", reflect.TypeFor[Discovery](): "static",
	reflect.TypeFor[Addon](): "url sha256", reflect.TypeFor[AddonWait](): "crd", reflect.TypeFor[Registry](): "mirrors", reflect.TypeFor[Pin](): "urls amd64",
}

// sampleStruct writes a struct's required keys, and gives one key a value.
func sampleStruct(t reflect.Type, i int, given, value string) string {
	var pairs []string
	for f := range fieldsOf(t) {
		switch key, allowed := fieldKey(f), strings.Fields(f.Tag.Get("allowed")); {
		case key == given:
			pairs = append(pairs, key+": "+value)
		case f.Tag.Get("required") == "" && !strings.Contains(" "+optional[t]+" ", " "+key+" "):
		case len(allowed) > 0:
			pairs = append(pairs, key+": "+allowed[0])
		default:
			pairs = append(pairs, key+": "+sampleOf(f.Type, key, i))
		}
	}
	return "{" + strings.Join(pairs, ", ") + "}"
}

// A collection is a list or a mapping in a file. wrap nests a value at its place.
type collection struct {
	path, key string
	t         reflect.Type
	wrap      func(string) string
}

// collections finds every list and mapping below c. A field that occurs in several places is
// visited once.
func collections(c collection, seen map[string]bool) (all []collection) {
	switch t := c.t; {
	case t.Kind() == reflect.Map:
		return []collection{c}
	case t.Kind() == reflect.Slice:
		inner := collection{c.path + "[0]", c.key, t.Elem(), func(s string) string { return c.wrap("[" + s + "]") }}
		return append([]collection{c}, collections(inner, seen)...)
	case t.Kind() == reflect.Struct && !isScalarStruct(t):
		for f := range fieldsOf(t) {
			if key := fieldKey(f); !seen[t.Name()+"."+key] {
				seen[t.Name()+"."+key] = true
				wrap := func(s string) string { return c.wrap(sampleStruct(t, 0, key, s)) }
				all = append(all, collections(collection{join(c.path, key), key, f.Type, wrap}, seen)...)
			}
		}
	}
	return all
}

// repeated joins elements until they have about size bytes.
func repeated(size int, separator string, element func(i int) string) string {
	var b strings.Builder
	for i := 0; b.Len() < size; i++ {
		b.WriteString(element(i) + separator)
	}
	return b.String()
}

// fill returns the collection with about size bytes, and with as many values as are decoded.
func (c collection) fill(f filling, size int) string {
	element, brackets := func(i int) string { return f.element(c.t.Elem(), c.key, i) }, "[]"
	if c.t.Kind() == reflect.Map {
		element, brackets = func(i int) string {
			return sampleOf(reflect.TypeFor[string](), "", i) + ": " + f.element(c.t.Elem(), c.key, i)
		}, "{}"
	}
	text := repeated(size, ", ", element)
	if values := strings.Count(text, ", ") + strings.Count(text, ": ") + strings.Count(text, "{") + strings.Count(text, "["); values > maxValues-1000 {
		text = repeated(size/(values/1000+1)*(maxValues/1000-2), ", ", element)
	}
	return c.wrap(brackets[:1] + text + brackets[1:])
}

const largeBase = `{apiVersion: muster/v1alpha1, kind: Cluster, metadata: {name: lab}, spec: {id: d64f4abc98b7536728759a2182703ae3,
platform: packet, metadata: {url: "http://10.0.0.5"}, servers: {expect: 3, controlPlanes: 3}, discovery: [{static: [10.0.1.1, 10.0.1.2]}],
kubernetes: {version: v1.36.3, endpoint: {address: "api.corp.net:6443", external: true}},
network: {bgp: {services: builtin}, loadBalancer: {pools: [{name: p, addresses: [10.200.0.0/24]}]}}}}`

// overBase merges parts of a cluster file into a valid one, on a single line.
func overBase(t *testing.T, parts ...string) string {
	var merge func(into, from *yaml.Node)
	merge = func(into, from *yaml.Node) {
	keys:
		for i := 0; i < len(from.Content); i += 2 {
			key, value := from.Content[i], from.Content[i+1]
			for j := 0; j < len(into.Content); j += 2 {
				if into.Content[j].Value != key.Value {
					continue
				}
				if into.Content[j+1].Kind == yaml.MappingNode && value.Kind == yaml.MappingNode {
					merge(into.Content[j+1], value)
				} else if value.Kind != yaml.ScalarNode || value.Value != "n0" && key.Value != "platform" {
					into.Content[j+1] = value
				}
				continue keys
			}
			into.Content = append(into.Content, key, value)
		}
	}
	var root *yaml.Node
	for _, part := range append([]string{largeBase}, parts...) {
		var document yaml.Node
		if err := yaml.Unmarshal([]byte(part), &document); err != nil {
			t.Fatal(err)
		}
		if root = cmp.Or(root, document.Content[0]); root != document.Content[0] {
			merge(root, document.Content[0])
		}
	}
	data, err := yaml.Marshal(root)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// cost returns the CPU time and the allocated bytes of f, which other processes do not affect.
func cost(t *testing.T, f func()) (time.Duration, uint64) {
	read := func() (time.Duration, uint64) {
		var u syscall.Rusage
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano()), m.TotalAlloc
	}
	cpu, bytes := read()
	f()
	cpuAfter, bytesAfter := read()
	return cpuAfter - cpu, bytesAfter - bytes
}

// budget limits the cost of a file in proportion to its size. CPU time is relative to parsing
// YAML of that size, so that it holds on any machine and with the race detector.
type budget struct {
	size int
	cpu  time.Duration
}

func newBudget(t *testing.T) budget {
	b := budget{size: MaxBytes - 2000}
	if testing.Short() && *largeSize == 0 {
		// Small files take milliseconds, which a busy machine distorts. Only allocations are limited.
		return budget{size: 16 << 10, cpu: math.MaxInt64}
	}
	b.size = cmp.Or(*largeSize, b.size)
	reference := []byte("[" + repeated(MaxBytes/2, ", ", func(i int) string { return fmt.Sprint("n", i) }) + "]")
	cpu, _ := cost(t, func() {
		if err := yaml.Unmarshal(reference, new(yaml.Node)); err != nil {
			t.Fatal(err)
		}
	})
	b.cpu = 25 * cpu * time.Duration(b.size+16<<10) / time.Duration(len(reference))
	return b
}

func (b budget) check(t *testing.T, file string, parse func([]byte) []Problem) {
	t.Helper()
	if len(file) > MaxBytes {
		t.Fatalf("the file has %d bytes, so it would not be validated", len(file))
	}
	var problems []Problem
	run := func() { problems = parse([]byte(file)) }
	cpu, bytes := cost(t, run)
	for try := 0; try < 2 && cpu > b.cpu; try++ { // garbage from an earlier case may be collected during this one
		cpu, bytes = cost(t, run)
	}
	t.Logf("%d bytes, %d problems: %s, %d MB allocated", len(file), len(problems), cpu, bytes>>20)
	if most := uint64(1500*b.size + 8<<20); cpu > b.cpu || bytes > most {
		t.Errorf("took %s and allocated %d bytes, limits %s and %d", cpu, bytes, b.cpu, most)
	}
	if len(problems) > 2*maxProblems+2 {
		t.Errorf("%d problems", len(problems))
	}
	for _, p := range problems {
		if n := len([]rune(p.Path + p.Message + p.Hint + p.Excerpt())); n > 3*maxText+3*width {
			t.Fatalf("a problem has %d characters: %.200s", n, p)
		}
	}
}

func parseLarge(data []byte) []Problem {
	_, problems := ParseBeside("c.yaml", data, Beside{Read: func(string) ([]byte, error) { return []byte("kind: A\n"), nil }})
	return problems
}

func parseLargeLock(data []byte) []Problem {
	_, problems := ParseLock("c.lock", data)
	return problems
}

// TestLargeFiles fills every list and mapping of the types, so it covers new keys and new checks.
func TestLargeFiles(t *testing.T) {
	b := newBudget(t)
	whole := func(s string) string { return s }
	for _, c := range collections(collection{t: reflect.TypeFor[Cluster](), wrap: whole}, map[string]bool{}) {
		around := strings.Split(overBase(t, c.wrap("FILL")), "FILL")
		c.wrap = func(s string) string { return around[0] + s + around[1] }
		for _, f := range fillings {
			t.Run(c.path+"/"+f.name, func(t *testing.T) { b.check(t, c.fill(f, b.size), parseLarge) })
		}
	}
	for _, c := range collections(collection{t: reflect.TypeFor[Lock](), wrap: whole}, map[string]bool{}) {
		for _, f := range fillings {
			t.Run("lock file/"+c.path+"/"+f.name, func(t *testing.T) { b.check(t, c.fill(f, b.size), parseLargeLock) })
		}
	}
}

// TestLargeProducts covers lists that are compared with each other, and other shapes that a
// single list does not have.
func TestLargeProducts(t *testing.T) {
	b := newBudget(t)
	half := b.size / 2
	each := func(size int, separator, format string) string {
		return repeated(size, separator, func(i int) string {
			return strings.NewReplacer("#", fmt.Sprint(i), "IP", sampleOf(addrType, "", i)).Replace(format)
		})
	}
	list := func(size int, format string) string { return "[" + each(size, ", ", format) + "]" }
	// file puts values at _A_ and _B_ in a part of the spec.
	file := func(part, a, b string) string {
		text := strings.NewReplacer("_A_", a, "_B_", b).Replace(overBase(t, "{spec: {"+part+"}}"))
		if strings.Contains(part, "static: _") {
			text = strings.Replace(text, `platform: packet, metadata: {url: "http://10.0.0.5"}`, "platform: static", 1)
		}
		return text
	}
	servers := list(min(half, 450_000), "{match: {hostname: server#}, id: s#, hostname: server#, addresses: [{address: IP/8}]}")
	pools, long := list(half, "{name: p#, addresses: [IP/32]}"), strings.Repeat("a", half)
	for name, text := range map[string]string{
		"nested pools":                  file("network: {loadBalancer: {pools: _A_}}", list(b.size, "{name: p#, addresses: [IP/12]}"), ""),
		"pools in the pod range":        file("kubernetes: {podSubnets: [10.0.0.0/8]}, network: {loadBalancer: {pools: _A_}}", pools, ""),
		"pools and servers":             file("static: _A_, network: {loadBalancer: {pools: _B_}}", servers, pools),
		"pools and Elastic IPs":         file("network: {elasticIPs: _A_, loadBalancer: {pools: _B_}}", list(half, "{address: IP/32, on: control-planes}"), pools),
		"rules and servers":             file("static: _A_, kubernetes: {nodes: _B_}", servers, list(min(half, 48_000), "{match: {hostname: '*x#*'}, labels: {a: b}}")),
		"eligible list and servers":     file("static: _A_, servers: {eligible: {list: _B_}}", servers, list(min(half, 55_000), "server#")),
		"proxy exceptions and URLs":     file("proxy: {https: 'http://p:1', noProxy: _A_}, artifacts: {mirrors: _B_}", list(half, "IP"), list(half, "http://1IP")),
		"archives and architectures":    file("artifacts: {images: _A_, architectures: _B_}", list(half, "{name: a#, urls: [http://a/b]}"), list(half, "amd64")),
		"add-ons that wait":             file("kubernetes: {cloudProvider: external, cloudController: {addon: z}}, addons: _A_", "["+each(b.size-200, ", ", "{name: a#, inline: '{apiVersion: v1, kind: Deployment, metadata: {name: a#}}', wait: [{rollout: deployment/b#}]}")+"{name: z, file: /z}]", ""),
		"add-ons that are not YAML":     file("addons: _A_", list(b.size-2000, `{name: a#, inline: "`+strings.Repeat(`a: b\n`, 200)+`- c"}`), ""),
		"manifest with many keys":       file("addons: [{name: a, inline: _A_}]", "'{apiVersion: v1, kind: A, metadata: {name: a}, "+each(b.size, ", ", "k#: 1")+"}'", ""),
		"manifest with equal keys":      file("addons: [{name: a, inline: _A_}]", "'{"+each(b.size/2, ", ", "kind: A")+"}'", ""),
		"unknown keys":                  file("host: _A_", "{"+each(b.size, ", ", "unknown#: 1")+"}", ""),
		"equal keys":                    file("host: _A_", "{"+each(b.size, ", ", "unknown: 123")+"}", ""),
		"too many values":               file("kubernetes: {certSANs: _A_}", "["+each(b.size, ",", "a")+"]", ""),
		"long key above a list":         file("kubernetes: {kubelet: _A_}", "{? "+long+" : "+list(half, "a#")+"}", ""),
		"long key with dots":            file("host: _A_, kubernetes: {kubelet: _B_}", "{"+each(200, ", ", "k#: 1")+"}", "{? "+strings.Repeat("a.", half-200)+"a : 1}"),
		"long hostname with addresses":  file("kubernetes: {podSubnets: [10.0.0.0/8]}, static: [{hostname: _A_, addresses: _B_}]", long, list(5000, "{address: IP/8}")),
		"long version and gates":        file("kubernetes: {version: _A_, featureGates: _B_}", long, "{"+each(half, ", ", "Gate#: true")+"}"),
		"long endpoint and Elastic IPs": file("kubernetes: {endpoint: _A_}, network: {elasticIPs: _B_}", long, list(half, "{address: IP/32, on: control-planes}")),
		"long secrets":                  file("id: _A_", "'"+each(b.size, " ", "token secret://a@b http: age-secret-key-")+"md5: "+long[:100]+"'", ""),
		"syntax error at the end":       good + "  addons:\n" + each(b.size, "\n", "    - name: a#") + "   b: c\n",
		"bracket that stays open":       good + "  addons: [\n" + each(b.size, "\n", "    a#,"),
	} {
		t.Run(name, func(t *testing.T) { b.check(t, text, parseLarge) })
	}
}
