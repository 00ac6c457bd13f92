package cluster

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/mustermetal/muster/test/golden"
)

// TestReference keeps docs/cluster-file.md equal to the types, their comments and
// the tables that validation uses.
func TestReference(t *testing.T) {
	golden.Compare(t, filepath.Join("..", "..", "docs", "cluster-file.md"), reference(t))
}

const intro = `# The cluster file

<!-- Generated from pkg/cluster by its tests: go test ./pkg/cluster -run TestReference -update -->

The cluster file is a single YAML document that describes your cluster. ` + "`userdata init NAME`" + ` creates a commented file,
` + "`userdata check`" + ` validates it, and ` + "`userdata render`" + ` converts it to user-data.

Validation is strict. Unknown keys, duplicate keys, multiple documents, values of the wrong type, overlapping ranges and
an endpoint that is not announced are errors. All errors are reported together, each with its line and column:

` + "```" + `
%s
` + "```" + `

Warnings do not prevent the file from being used. Anchors and aliases are not supported. The cluster secret is stored in a separate file.

muster accepts UTF-16, byte order marks and Windows line endings in the cluster file and in all other user-supplied files, so you can use Windows
editors, PowerShell's ` + "`>`" + ` and web forms. Invisible characters, such as a no-break space copied from a web page, are allowed in comments and quoted
strings, and are reported as errors elsewhere. YAML 1.1 tools (Ansible, PyYAML, Ruby) convert ` + "`on` and `yes` to `true`" + `. muster restores the
original value where it is unambiguous.

A cluster file or lock file can have at most 1 MiB and 175,000 keys and values. The first 100 errors and the first 100 warnings are listed,
followed by the number of the others. A new cluster can have at most 5,000 servers in ` + "`spec.static` and in `spec.servers.eligible.list`" + `,
1,000 node rules, 253 characters in a hostname pattern, and 256 tags, 256 addresses and 32 routers per server.

The following example is a complete cluster file:

` + "```yaml" + `
%s` + "```" + `
`

// acceptedSpellings has ˋ for each backquote.
const acceptedSpellings = `
## Accepted spellings

The tables below show each value in its canonical form. muster also accepts the following spellings, and renders them as the canonical form.

| value | also accepted |
|---|---|
| allowed values, DNS labels and names, IDs, digests, days, time zones, ˋskipPhasesˋ, audit ˋverbsˋ, ˋkubeProxy.modeˋ | any letter case: ˋNoCloudˋ, ˋnoscheduleˋ, ˋAPI.example.net.ˋ, ˋeurope/berlinˋ |
| number, true or false | quotes; ˋyesˋ, ˋnoˋ, ˋonˋ, ˋoffˋ; ˋAS65000ˋ for an AS number |
| duration | days and weeks: ˋ1dˋ, ˋ1w 2dˋ, ˋ90 minutesˋ, ˋ1h, 30mˋ, ˋPT10Mˋ, ˋdailyˋ; also for ˋaudit.maxAgeˋ |
| size | ˋ1Giˋ or ˋ100MBˋ for ˋaudit.maxSizeˋ, and for flags that end in ˋ-bytesˋ |
| version | ˋ1.36.3ˋ |
| architecture | ˋx86_64ˋ, ˋaarch64ˋ, ˋlinux/amd64ˋ |
| role | ˋmasterˋ |
| ˋnodePrefixLengthˋ | ˋ/23ˋ, ˋ255.255.254.0ˋ |
| ˋcertSANsˋ | ˋDNS:api.example.netˋ, ˋIP:10.0.0.5ˋ |
| registry name, ˋimageRepositoryˋ | a leading ˋhttps://ˋ; the name ˋ"*"ˋ for ˋ_defaultˋ |
| S3 | bucket ˋs3://backups/ˋ, prefix ˋ/a/b/ˋ, region ˋEU-Central-1ˋ, addressing ˋpath-styleˋ or ˋvirtual-hostedˋ |
| digest | with or without ˋsha256:ˋ; a line from ˋsha256sumˋ |
| MAC address | ˋ52-54-00-AB-CD-EFˋ, ˋ5254.00ab.cdefˋ, ˋ5254-00ab-cdefˋ, ˋ525400abcdefˋ |
| CIDR | a netmask: ˋ10.0.0.5/255.255.255.0ˋ, ˋ10.0.0.5 255.255.255.0ˋ |
| Elastic IP, pool, firewall source | an address without ˋ/32ˋ or ˋ/128ˋ; in pools and the firewall, not one that ends in ˋ.0ˋ or ˋ::ˋ |
| pool, firewall source, ˋnoProxyˋ, discovery, ˋpeerIPsˋ | a range: ˋ10.0.0.10-10.0.0.20ˋ, ˋ10.0.0.10-20ˋ |
| list | its only element; commas between addresses, CIDRs, days, taints, ˋcertSANsˋ, ˋnoProxyˋ, ˋskipPhasesˋ, ˋignorePreflightErrorsˋ or ˋverbsˋ entries; spaces or semicolons between addresses, CIDRs, ˋcertSANsˋ or labels |
| ˋstatic[].addressesˋ, ˋelasticIPsˋ | the address instead of a mapping |
| ˋendpointˋ | ˋhttps://HOST:PORTˋ, or ˋHOSTˋ for port 6443 |
| proxy URL | ˋHOST:PORTˋ, ˋUSER:PASSWORD@HOST:PORTˋ |
| ˋextraArgsˋ | ˋ--flag=valueˋ, ˋflag=valueˋ, ˋ--flagˋ for true, ˋ{flag: value}ˋ, ˋ[--flag, value]ˋ, several flags in one string; ˋ{flag: [a, b]}ˋ for ˋa,bˋ, or to repeat a flag that takes no commas, such as ˋtls-sni-cert-keyˋ |
| ˋlabelsˋ, ˋfeatureGatesˋ | ˋa=b,c=dˋ, ˋ[a=b, c=d]ˋ, ˋ--feature-gates=A=trueˋ, ˋ[node-role.kubernetes.io/gpu]ˋ |
| ˋtaintsˋ | ˋkey=value:NoScheduleˋ, ˋkey:NoScheduleˋ, ˋ{key1: "value:NoSchedule"}ˋ |
| firewall ˋportˋ | ˋ30000-30100ˋ, ˋ30000:30100ˋ |
| ˋwindowˋ | ˋSat 02:00-04:00ˋ, ˋMon-Fri 10pm-2am Europe/Berlinˋ, ˋSat 22:00-Sun 02:00ˋ, ˋevery day 0200-0400 (UTC)ˋ; several separated by ˋ;ˋ |
| days; time of day | ˋMondayˋ, ˋmoˋ, ˋMon-Friˋ, ˋweekdaysˋ, ˋweekendsˋ, ˋdailyˋ; ˋ2:00ˋ, ˋ2amˋ, ˋmidnightˋ, ˋ24:00ˋ as the end |

Keys, labels, tags, paths and passwords are case-sensitive. Server hostnames, their patterns, and MAC addresses in the first two forms are
rendered as you wrote them, and compared without regard to case. The same applies to the scheme of proxy, registry mirror and S3 URLs.
Under ˋkubeletˋ and ˋkubeProxyˋ, quoted values stay strings, except for common kubelet numbers and booleans such as ˋmaxPodsˋ and ˋfailSwapOnˋ.
A range in a list of IP addresses can have up to %d addresses, and all ranges
together can add up to %d list elements.
`

// reference writes the page.
func reference(t *testing.T) string {
	docs := comments(t)
	_, problems := Parse("cluster.yaml", []byte(strings.NewReplacer("expect: 5", "expct: 5", "172.16.0.0/12", "192.168.0.0/17").Replace(good)))
	var lines []string
	for _, p := range problems {
		lines = append(lines, p.String())
	}
	var b strings.Builder
	fmt.Fprintf(&b, intro, strings.Join(lines, "\n"), good)
	fmt.Fprintf(&b, strings.ReplaceAll(acceptedSpellings, "ˋ", "`"), maxRangeAddresses, maxExpanded)
	defaults := withDefaults(Cluster{Spec: Spec{Platform: PlatformPacket}})
	section(&b, docs, "", reflect.ValueOf(defaults))
	fmt.Fprintf(&b, "\n## Kubernetes versions\n\nThe supported versions are %s. Starting with these patch releases, `kubeadm init` connects only to the local API server.\nEarlier releases connect through the endpoint, which fails because the Elastic IP is not announced until that API server is healthy.\n", AcceptedVersions)
	b.WriteString("\n## Ports in use\n\n`spec.ports` must not use the following ports:\n\n| ports | used by |\n|---|---|\n")
	for _, p := range takenPorts {
		ports := fmt.Sprint(p.from)
		if p.to != p.from {
			ports = fmt.Sprintf("%d-%d", p.from, p.to)
		}
		fmt.Fprintf(&b, "| %s | %s |\n", ports, p.by)
	}
	return b.String()
}

// comments collects the doc comments of types ("Spec") and fields ("Spec.ID").
func comments(t *testing.T) map[string]string {
	set := token.NewFileSet()
	docs := map[string]string{}
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		file, err := parser.ParseFile(set, name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			gen, ok := decl.(*ast.GenDecl)
			if !ok || gen.Tok != token.TYPE {
				continue
			}
			for _, s := range gen.Specs {
				spec := s.(*ast.TypeSpec)
				docs[spec.Name.Name] = gen.Doc.Text()
				structure, ok := spec.Type.(*ast.StructType)
				if !ok {
					continue
				}
				for _, f := range structure.Fields.List {
					for _, n := range f.Names {
						docs[spec.Name.Name+"."+n.Name] = f.Doc.Text()
					}
				}
			}
		}
	}
	return docs
}

// section writes the table of one struct, then those of the structs in it.
func section(b *strings.Builder, docs map[string]string, path string, v reflect.Value) {
	t := v.Type()
	title := "Top-level fields"
	if path != "" {
		title = "`" + path + "`"
	}
	fmt.Fprintf(b, "\n## %s\n\n%s\n\n| key | type | default | example | description |\n|---|---|---|---|---|\n", title, sentence(docs[t.Name()], t.Name()))
	type child struct {
		path string
		v    reflect.Value
	}
	var children []child
	for i := range t.NumField() {
		f := t.Field(i)
		key, ft := fieldKey(f), f.Type
		at := join(path, key)
		for ft.Kind() == reflect.Slice || ft.Kind() == reflect.Pointer {
			if ft.Kind() == reflect.Slice {
				at += "[]"
			}
			ft = ft.Elem()
		}
		meaning := sentence(docs[t.Name()+"."+f.Name], f.Name)
		if containsOthers(ft) && ft.Kind() == reflect.Struct {
			element := reflect.New(ft).Elem()
			if f.Type == ft {
				element = v.Field(i)
			}
			children = append(children, child{at, element})
			meaning = strings.TrimSpace(fmt.Sprintf("%s See [`%s`](#%s).", meaning, at, strings.ToLower(strings.NewReplacer(".", "", "[]", "").Replace(at))))
		}
		fmt.Fprintf(b, "| `%s` | %s | %s | %s | %s |\n", key, kindWords(f), defaultWords(f, v.Field(i)), exampleWords(f, v.Field(i)), meaning)
	}
	for _, c := range children {
		section(b, docs, c.path, c.v)
	}
}

// kindWords says how a field is written.
func kindWords(f reflect.StructField) string {
	if allowed := f.Tag.Get("allowed"); allowed != "" {
		return "`" + strings.Join(strings.Fields(allowed), "`, `") + "`"
	}
	return typeWords(f.Type)
}

func typeWords(t reflect.Type) string {
	switch {
	case t == endpointType:
		return "host:port, or a mapping"
	case t.Kind() == reflect.Pointer:
		return typeWords(t.Elem())
	case t.Kind() == reflect.Slice && containsOthers(t.Elem()):
		return "list of mappings"
	case t.Kind() == reflect.Slice && t.Elem() == addrType:
		return "list of IP addresses"
	case t.Kind() == reflect.Slice && t.Elem() == prefixType:
		return "list of CIDRs"
	case t.Kind() == reflect.Uint16:
		return "port (1 to 65535)"
	case t.Kind() == reflect.Int64 && t != durationType:
		return "integer (bytes)"
	case t.Kind() == reflect.Slice:
		return "list of strings"
	case t.Kind() == reflect.Map, containsOthers(t):
		return "mapping"
	}
	return strings.TrimPrefix(strings.TrimPrefix(wanted(t), "an "), "a ")
}

// defaultWords says what an absent field means.
func defaultWords(f reflect.StructField, v reflect.Value) string {
	switch {
	case f.Tag.Get("required") != "":
		return "required"
	case v.IsZero() || f.Type.Kind() == reflect.Struct || f.Type.Kind() == reflect.Pointer || f.Name == "ControlPlane":
		return "" // or said in the comment, where it depends on other fields
	}
	return fmt.Sprintf("`%v`", v.Interface())
}

// exampleWords shows how a field may be written: as its tag says, or a value of its
// type that is like it.
func exampleWords(f reflect.StructField, v reflect.Value) string {
	t := f.Type
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	example := f.Tag.Get("example")
	switch allowed := strings.Fields(f.Tag.Get("allowed")); {
	case example != "":
	case len(allowed) > 0:
		example = allowed[len(allowed)-1]
	case !v.IsZero() && (v.CanInt() || v.CanUint() || v.Kind() == reflect.String):
		example = fmt.Sprint(v.Interface())
	case t == durationType:
		example = "90s"
	case t.Kind() == reflect.Bool:
		example = "true"
	case t == endpointType:
		example = "147.75.194.92:6443"
	case t == addrType:
		example = "10.99.14.9"
	case t == secretType:
		example = "\"…\""
	case t.Kind() == reflect.Slice && t.Elem() == addrType:
		example = "[10.99.14.9, 10.99.14.11]"
	case t.Kind() == reflect.Slice && t.Elem() == prefixType:
		example = "[10.99.0.0/16]"
	default:
		return "" // a mapping has its own table; words are in the sentence
	}
	return "`" + example + "`"
}

// sentence makes one line of a Go comment, without the identifier's own name.
func sentence(comment, name string) string {
	s := strings.Join(strings.Fields(comment), " ")
	if rest, ok := strings.CutPrefix(s, name+" "); ok {
		s = strings.TrimPrefix(strings.TrimPrefix(rest, "is "), "are ")
	}
	if s == "" {
		return ""
	}
	return strings.ToUpper(s[:1]) + strings.ReplaceAll(s[1:], "|", "\\|")
}

// TestEveryFieldIsDescribed: a key without a sentence is no use to anybody.
func TestEveryFieldIsDescribed(t *testing.T) {
	docs := comments(t)
	var walk func(reflect.Type)
	walk = func(typ reflect.Type) {
		for typ.Kind() == reflect.Slice || typ.Kind() == reflect.Pointer {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct || isScalarStruct(typ) {
			return
		}
		if docs[typ.Name()] == "" {
			t.Errorf("type %s has no comment", typ.Name())
		}
		for f := range fieldsOf(typ) {
			if docs[typ.Name()+"."+f.Name] == "" && docs[f.Type.Name()] == "" {
				t.Errorf("%s.%s has no comment", typ.Name(), f.Name)
			}
			walk(f.Type)
		}
	}
	walk(reflect.TypeFor[Cluster]())
}
