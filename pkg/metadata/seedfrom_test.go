package metadata

import (
	"errors"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mustermetal/muster/pkg/cluster"
)

// TestSeedFrom: a seed that the kernel's command line or the firmware names, with what
// these say before it, as cloud-init reads it.
func TestSeedFrom(t *testing.T) {
	service := serve(t, map[string]string{
		"/SN7/meta-data":   "instance-id: i-seed\nlocal-hostname: seed\ntags: [a]\n",
		"/by/meta-data/U1": "instance-id: i-by\nlocal-hostname: by\n",
	})
	base := map[string]string{
		"sys/class/dmi/id/chassis_serial": "SN7\n", "sys/class/dmi/id/product_uuid": "U1\n", "sys/class/dmi/id/board_asset_tag": "\xff\xff\n",
		"seeds/dated/meta-data": "instance-id: 2026-05-17\n",
		"seeds/SN7/meta-data":   "instance-id: i-file\nlocal-hostname: file\n", "seeds/SN7/network-config": "ethernets: {eth0: {addresses: [10.0.0.2/24]}}",
	}
	const kept = `{"v1":{"platform":"nocloud"},"ds":{"meta_data":{"instance-id":"i-kept","local-hostname":"kept"}}}`
	for _, tt := range []struct {
		name, cmdline, serial, kept string
		want                        string // id, name and tags
		err                         string
	}{
		{name: "a word of DMI", cmdline: "ro ds=nocloud;s=URL/__dmi.chassis-serial-number__/ quiet", want: "i-seed seed a"},
		{name: "without a slash, in quotes", cmdline: `ro "ds=nocloud-net;s=URL/__dmi.chassis-serial-number__"`, want: "i-seed seed a"},
		{name: "an empty word", cmdline: "ds=nocloud;s=URL/SN7__dmi.baseboard-asset-tag__/", want: "i-seed seed a"},
		{name: "the name inside", cmdline: "ds=nocloud;seedfrom=URL/by/%s/__dmi.system-uuid__", want: "i-by by "},
		{name: "a word that is none", cmdline: "ds=nocloud;s=URL/__dmi.colour__/", err: "/__dmi.colour__/meta-data: the metadata service has no entry for this server"},
		{name: "a directory", cmdline: "ds=nocloud;s=file:///seeds/__dmi.chassis-serial-number__/", want: "i-file file "},
		{name: "its path alone", cmdline: "ds=nocloud;s=/seeds/SN7", want: "i-file file "},
		{name: "no such directory", cmdline: "ds=nocloud;s=file:///nowhere/", err: "reading the seed from the kernel command line"},
		{name: "id and name before the seed's", cmdline: "ds=nocloud;s=/seeds/SN7;i=i-7;h=cp7", want: "i-7 cp7 "},
		{name: "the seed's id is a date", cmdline: "ds=nocloud;s=/seeds/dated;h=cp7", want: "2026-05-17 cp7 "},
		{name: "id, name and a tag without a seed", cmdline: "ds=nocloud;i=i-7;h=cp7;tags=muster-role=control-plane", want: "i-7 cp7 muster-role=control-plane"},
		{name: "the serial number", serial: "ds=nocloud;s=/seeds/SN7;h=cp8", want: "i-file cp8 "},
		{name: "the serial number first", serial: "ds=nocloud;h=cp8", cmdline: "ds=nocloud;s=/seeds/SN7;h=cp7", want: "i-file cp8 "},
		{name: "cloud-init's copy has it all", cmdline: "ds=nocloud;s=ftp://10.0.0.1/;i=x", kept: kept, want: "i-kept kept "},
		{name: "no copy yet", cmdline: "ds=nocloud;s=ftp://10.0.0.1/", err: "which only cloud-init can read, but cloud-init has not saved a copy yet; see cloud-init status --long"},
	} {
		files := maps.Clone(base)
		files["proc/cmdline"] = strings.ReplaceAll(tt.cmdline, "URL", service.URL)
		files["sys/class/dmi/id/product_serial"] = tt.serial
		if tt.kept != "" {
			files[instanceData] = tt.kept
		}
		r, err := NewReader(cluster.Spec{Platform: cluster.PlatformNoCloud}, machine(files, "x", nil, link("eth0", "10.0.0.2/24", "via=10.0.0.1")))
		if err != nil {
			t.Fatal(err)
		}
		d, err := r.Device(t.Context())
		if got := d.ID + " " + d.Hostname + " " + strings.Join(d.Tags, " "); err == nil && got != tt.want || (err != nil) != (tt.err != "") || err != nil && !strings.Contains(err.Error(), tt.err) {
			t.Errorf("%s: %s, %v; want %s%s", tt.name, got, err, tt.want, tt.err)
		}
		if strings.HasPrefix(tt.name, "no such") && !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
}

// TestServiceAt: cloud-init names the document of some services, and the base of others.
func TestServiceAt(t *testing.T) {
	for _, tt := range []struct{ platform, address, want string }{
		{"hetzner", "http://169.254.169.254/hetzner/v1/metadata", "http://169.254.169.254"},
		{"upcloud", "http://169.254.169.254/metadata/v1.json", "http://169.254.169.254"},
		{"hetzner", "http://[fe80::a9fe:a9fe%25eth0]/hetzner/v1/metadata", "http://[fe80::a9fe:a9fe%25eth0]"},
		{"ec2", "http://10.0.0.1:7172/rack1", "http://10.0.0.1:7172/rack1"},
		{"openstack", "http://169.254.169.254", "http://169.254.169.254"},
	} {
		if got := serviceAt(tt.platform, tt.address); got != tt.want {
			t.Errorf("%s at %s: %s, want %s", tt.platform, tt.address, got, tt.want)
		}
	}
	service := serve(t, hetznerDocs)
	files := map[string]string{instanceData: strings.NewReplacer("%p", "hetzner", "%s", "metadata ("+service.URL+"/hetzner/v1/metadata)").Replace(instance)}
	r, err := NewReader(cluster.Spec{Platform: cluster.PlatformAuto}, machine(files, "x", nil, link("eth0", "10.0.0.2/32", "via=10.0.0.1")))
	if err != nil {
		t.Fatal(err)
	}
	if f, err := r.Read(t.Context()); err != nil || f.Platform != "hetzner" || f.Device.ID != "7" {
		t.Errorf("%+v, %v; asked %v", f, err, service.all())
	}
}

// TestAskedLater: a service that has no time now is not taken for another platform.
func TestAskedLater(t *testing.T) {
	for _, code := range []int{http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, "/openstack/") {
				http.Error(w, "", code)
				return
			}
			_, _ = w.Write([]byte("i-1"))
		}))
		r, err := NewReader(cluster.Spec{Platform: cluster.PlatformAuto, MetadataSource: cluster.MetadataSource{URL: s.URL}}, machine(nil, "x", nil, link("eth0", "10.0.0.2/24")))
		if err != nil {
			t.Fatal(err)
		}
		if f, err := r.Read(t.Context()); !errors.Is(err, ErrNoAnswer) || !strings.Contains(err.Error(), "is temporarily unavailable") {
			t.Errorf("%d: settled as %s, %v", code, f.Platform, err)
		}
		s.Close()
	}
}

// TestMendedID: spec.static may have the id that a document lacks, on every platform.
func TestMendedID(t *testing.T) {
	static := []cluster.StaticServer{{Match: cluster.StaticMatch{Hostname: "cp1"}, ID: "rack1-u7"}}
	hetzner := serve(t, map[string]string{"/hetzner/v1/metadata": "hostname: cp1\n"})
	vultr := serve(t, map[string]string{"/v1.json": `{"hostname":"cp1"}`})
	for _, tt := range []struct {
		platform, url string
		files         map[string]string
	}{
		{"nocloud", "", map[string]string{"var/lib/cloud/seed/nocloud/meta-data": ""}},
		{"openstack", "", map[string]string{"config-drive/openstack/latest/meta_data.json": `{"name":"cp1"}`}},
		{"cloudinit", "", map[string]string{instanceData: `{"v1":{"local_hostname":"cp1"}}`}},
		{"hetzner", hetzner.URL, nil}, {"vultr", vultr.URL, nil}, {"auto", vultr.URL, nil},
	} {
		for _, servers := range [][]cluster.StaticServer{static, nil} {
			spec := cluster.Spec{Platform: tt.platform, Static: servers, MetadataSource: cluster.MetadataSource{URL: tt.url}}
			r, err := NewReader(spec, machine(tt.files, "cp1", nil, link("eth0", "10.0.0.2/24")))
			if err != nil {
				t.Fatal(err)
			}
			d, err := r.Device(t.Context())
			if servers != nil && (err != nil || d.ID != "rack1-u7" || d.Hostname != "cp1") {
				t.Errorf("%s: %+v, %v", tt.platform, d, err)
			}
			want := "has no id"
			if tt.platform == cluster.PlatformAuto { // detection rejects the document
				want = "the server ID is missing"
			}
			if servers == nil && (err == nil || !strings.Contains(err.Error(), want)) {
				t.Errorf("%s without spec.static: %+v, %v", tt.platform, d, err)
			}
		}
	}
}
