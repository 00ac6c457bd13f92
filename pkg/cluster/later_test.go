package cluster

import (
	"flag"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// uncommented is what an agent of the first release sees of a spec.
func uncommented(text string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		if !strings.HasPrefix(line, "#") {
			b.WriteString(line)
		}
	}
	return b.String()
}

// TestSpecForTheFirstRelease: an agent of it reads a spec without what is new to it, this
// one reads all, and where there is nothing new the text is as it was.
func TestSpecForTheFirstRelease(t *testing.T) {
	plain := strings.Replace(good, "  network:\n", "  network:\n    firewall: {mode: on}\n", 1)
	for _, row := range []struct{ name, new string }{
		{"nothing new", plain},
		{"a key", strings.Replace(plain, "{mode: on}", "{mode: on, metadata: root}", 1)},
		{"a value, and what makes no sense without it", strings.Replace(plain, "  network:\n", "  network:\n    bgp: {services: builtin, maxPrefixes: 5}\n    loadBalancer: {class: own, pools: [{name: a, addresses: [147.75.40.8/29]}, {name: b, addresses: [147.75.40.16/29], retired: true}]}\n", 1)},
		{"lists, mappings and text of several lines", strings.NewReplacer("  kubernetes:\n", `  kubernetes:
    nodes: [{match: {role: worker}, labels: {node-role.kubernetes.io/worker: ""}, taints: [{key: gpu, effect: NoSchedule}]}]
    apiServer: {extraArgs: [{name: v, value: 4}], extraVolumes: [{name: a, hostPath: /a, mountPath: /a}]}
    audit: {policy: {rules: [{level: Metadata, namespaces: [""]}]}}
    oidc:
      issuer: https://login.example.net
      clientID: kubernetes
      ca: |
        -----BEGIN CERTIFICATE-----
        MIIBLjCB4aADAgECAhRIQ5LrcQm15VVwtaKbzK/v1Upy5TAFBgMrZXAwDDEKMAgG
        A1UEAwwBYTAgFw0yNjEyMjIyMTQ2NTZaGA8yMTI2MTEyODIxNDY1NlowDDEKMAgG
        A1UEAwwBYTAqMAUGAytlcAMhABNAnUZMK649fHtS8iBEcpGmoyjhsqGUcTYKBtoL
        nFTvo1MwUTAdBgNVHQ4EFgQU3y+uKBW1/EWvdvC8WgK/Ngu/HMQwHwYDVR0jBBgw
        FoAU3y+uKBW1/EWvdvC8WgK/Ngu/HMQwDwYDVR0TAQH/BAUwAwEB/zAFBgMrZXAD
        QQCV85daO6l0dTjq65eJp8xBHLaauOhoR/IgGBzx/ini5oUrd1EaCmFYLughMshd
        JS1Jt4JCBpp9Sxz6ivVfTXgK
        -----END CERTIFICATE-----
`, "    controlPlanes: 3\n", "    controlPlanes: 3\n    workloads: all\n").Replace(plain)},
	} {
		t.Run(row.name, func(t *testing.T) {
			want := Shared(mustParse(t, row.new))
			text, err := MarshalSpec(want)
			if err != nil {
				t.Fatal(err)
			}
			got, problems := ParseSpec("spec", text, Beside{})
			if diff := cmp.Diff(want, got, equal); diff != "" || Err(problems) != nil {
				t.Errorf("reads back otherwise: %v\n%s", problems, diff)
			}
			old, err := Marshal(Shared(mustParse(t, plain)))
			if err != nil {
				t.Fatal(err)
			}
			// The default of services is written out, and its absence means the same.
			without := func(text string) string { return strings.Replace(text, "      services: none\n", "", 1) }
			if diff := cmp.Diff(without(string(old)), without(uncommented(string(text)))); diff != "" {
				t.Errorf("the first release reads (-want +got)\n%s", diff)
			}
			if row.name == "nothing new" && string(text) != string(old) {
				t.Errorf("the text has changed:\n%s", text)
			}
		})
	}
}

// TestLaterElements: a list element that begins with a new key goes whole, and a mapping
// that has new keys only goes with them.
func TestLaterElements(t *testing.T) {
	c := Shared(mustParse(t, strings.Replace(good, "  network:\n", "  addons: [{name: a, inline: \"apiVersion: v1\\nkind: Secret\\nmetadata: {name: a}\\n#+c\\n\"}]\n  network:\n", 1)))
	for _, row := range []struct{ unknown, goes string }{
		{"spec.addons[].name", "  addons:\n    - name: a\n      inline: |\n        apiVersion: v1\n        kind: Secret\n        metadata: {name: a}\n        #+c\n"},
		{"spec.addons[].inline", "      inline: |\n        apiVersion: v1\n        kind: Secret\n        metadata: {name: a}\n        #+c\n"},
		{"spec.ports.", "  ports:\n    gossip: 9760\n    agents: 9761\n    enrolment: 9762\n    directory: 9763\n"},
	} {
		first := releases[0]
		first.keys = "spec.ports.other\n"
		for line := range strings.Lines(keys45a8af9) {
			if !strings.HasPrefix(line, row.unknown) {
				first.keys += line
			}
		}
		text, err := marshalFor([]agentRelease{first}, c)
		if err != nil {
			t.Fatal(err)
		}
		all, err := Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(strings.Replace(string(all), row.goes, "", 1), uncommented(string(text))); diff != "" || !strings.Contains(string(all), row.goes) {
			t.Errorf("without %s (-want +got)\n%s", row.unknown, diff)
		}
		if back := string(withLater(text)); back != first.head()+string(all) {
			t.Errorf("without %s it reads back as\n%s", row.unknown, back)
		}
	}
}

// Each release reads a text without the keys that came after it, and today's reads all of it.
func TestMarksOfEachRelease(t *testing.T) {
	const (
		first  = "spec:\n  id: a\n"
		upkeep = "  upkeep:\n    paused: true\n"
		s3     = "    snapshots:\n      s3:\n        endpoint: https://s3.example.net\n        bucket: b\n"
		key    = "        accessKeyID: a\n        secretAccessKey: s\n"
		last   = "  platform: static\n"
	)
	for name, c := range map[string]struct{ today, second string }{
		"nothing new":             {upkeep + s3 + key, upkeep + s3 + key},
		"a key":                   {upkeep + "    future: 5%\n", upkeep},
		"a value":                 {upkeep + "    reboots: future\n", upkeep},
		"nothing but new keys":    {"  upkeep:\n    future:\n      timeout: 1h\n", ""},
		"text of several lines":   {upkeep + s3 + "        future: |\n          a\n\n          #+b\n" + key, upkeep + s3 + key},
		"the S3 key in a Secret":  {upkeep + s3 + "        secretName: s3\n", upkeep},
		"the other snapshot keys": {upkeep + s3 + "        secretName: s3\n      keep: 3\n", upkeep + "    snapshots:\n      keep: 3\n"},
	} {
		t.Run(name, func(t *testing.T) {
			text, err := markLater(releases, []byte(first+c.today+last))
			if err != nil {
				t.Fatal(err)
			}
			server, err := markLater(releases[1:], []byte(first+c.today+last))
			if err != nil {
				t.Fatal(err)
			}
			for reader, read := range map[string]struct {
				text []byte
				want string
			}{
				"45a8af9":                 {text, ""},
				"6396cf5":                 {releases[0].unmark(text), c.second},
				"today":                   {withLater(text), c.today},
				"6396cf5 from its server": {server, c.second},
				"today from its server":   {withLater(server), c.today},
			} {
				if diff := cmp.Diff(first+read.want+last, uncommented(string(read.text))); diff != "" {
					t.Errorf("%s reads (-want +got)\n%s", reader, diff)
				}
			}
			if c.today == c.second && strings.Contains(string(text), releases[1].mark) {
				t.Errorf("the text is not the one that 6396cf5 writes:\n%s", text)
			}
		})
	}
}

var keysOfRelease = flag.String("release", "", "write today's keys to released-`COMMIT`.txt")

// typeKeys adds the keys below a type to a map like that of knownKeys.
func typeKeys(keys map[string][]string, path string, of reflect.Type) {
	switch {
	case of.Kind() == reflect.Pointer:
		typeKeys(keys, path, of.Elem())
	case of.Kind() == reflect.Slice:
		typeKeys(keys, path+"[]", of.Elem())
	case of.Kind() == reflect.Struct && !isScalarStruct(of):
		for i := range of.NumField() {
			f := of.Field(i)
			keys[join(path, fieldKey(f))] = strings.Fields(f.Tag.Get("allowed"))
			typeKeys(keys, join(path, fieldKey(f)), f.Type)
		}
	}
}

// Keys and values only gain from release to release, or a mark would hide a line from an
// earlier release that needs it.
func TestReleasedKeys(t *testing.T) {
	later := map[string][]string{}
	typeKeys(later, "", reflect.TypeFor[Cluster]())
	if *keysOfRelease != "" {
		var text string
		for _, key := range sortedKeys(later) {
			text += strings.Join(append([]string{key}, later[key]...), " ") + "\n"
		}
		if err := os.WriteFile("released-"+*keysOfRelease+".txt", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for i, r := range slices.Backward(releases) {
		keys := r.knownKeys()
		for key, values := range keys {
			allowed, known := later[key]
			if !known || len(allowed) > 0 && slices.ContainsFunc(values, func(v string) bool { return !slices.Contains(allowed, v) }) {
				t.Errorf("release %d has %s %q, the next one %q (known: %t)", i+1, key, values, allowed, known)
			}
		}
		for _, earlier := range releases[:i] {
			if strings.HasPrefix(r.mark, earlier.mark) {
				t.Errorf("agents that remove %s would damage lines with %s", earlier.mark, r.mark)
			}
		}
		later = keys
	}
}
