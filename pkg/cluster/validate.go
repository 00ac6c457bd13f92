package cluster

import (
	"encoding/hex"
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"strings"
	"time"
)

// validator checks what types cannot say. It sees the cluster with defaults, and
// keeps quiet about whatever the decoder refused.
type validator struct {
	report
	Cluster
	formed   bool // it is for a cluster that has formed
	stored   bool // an agent is reading what was already accepted from an operator
	unlocked bool // what servers install is not asked for
}

func (v *validator) validate(server bool) {
	v.name("metadata.name", v.Metadata.Name)
	if id := v.Spec.ID; id != "" && !isHex(id, 32) {
		v.errorf("spec.id", use(nearHex(id, 32), "generate one with `userdata init` or `openssl rand -hex 16`"), "%q must be 32 lower-case hex digits", abbreviate(id))
	}
	v.secret(server)
	v.servers()
	v.eligible(server)
	v.electors()
	v.enrol()
	v.join()
	v.source()
	v.discovery()
	v.reports()
	v.agent()
	v.artifacts()
	v.kubernetes()
	v.nodeRules()
	v.kubeadmOptions()
	v.passedOn()
	v.endpoint()
	v.network()
	v.kubeVIP()
	v.services()
	v.nodePools()
	v.firewall()
	v.ranges()
	v.reachable()
	v.ports()
	v.static(server)
	v.ssh()
	v.upkeep()
	if v.Spec.Unsafe.StateFilesystem {
		v.warnf("spec.unsafe.stateFilesystem", "use it only on test servers", "votes are lost when a server loses power, which can result in two separate clusters")
	}
}

func (v *validator) secret(server bool) {
	var given []string
	if len(v.Spec.SecretFrom.Exec) > 0 {
		given = append(given, "exec")
	}
	if v.Spec.SecretFrom.Env != "" {
		given = append(given, "env")
	}
	if v.Spec.SecretFrom.File != "" {
		given = append(given, "file")
	}
	if len(given) > 1 {
		v.errorf("spec.secretFrom", keepOne("spec.secretFrom", given), "%s are mutually exclusive", strings.Join(given, " and "))
	}
	_, present := v.values["secret"]
	switch {
	case !server && present:
		v.errorf("secret", "remove it; `userdata init` writes the secret to NAME.secret, and `userdata render` adds it", "must not be set in the cluster file, which is meant to be shared")
	case server && !present:
		v.missing("secret", "`userdata render` adds it; check whether this file was copied manually")
	case server:
		if err := v.Secret.check(); err != nil {
			v.errorf("secret", "render the user-data again", "%v", err)
		}
	}
	_, second := v.values["acceptSecret"]
	switch err := v.AcceptSecret.check(); {
	case !second:
	case !server:
		v.errorf("acceptSecret", "remove it; `bootstrap rotate` writes it on servers", "must not be set in the cluster file, which is meant to be shared")
	case err != nil:
		v.errorf("acceptSecret", "remove it; then run `bootstrap rotate accept` again", "%v", err)
	case v.AcceptSecret == v.Secret:
		v.errorf("acceptSecret", "remove it", "must differ from the cluster secret")
	}
	_, token := v.values["apiToken"]
	switch wanted := len(v.Spec.PacketAPIs()) > 0; {
	case !server && token:
		v.errorf("apiToken", "remove it; save the token in a separate file, and pass that with `userdata render --api-token FILE`", "must not be set in the cluster file, which is meant to be shared")
	case server && wanted && !token:
		v.missing("apiToken", "required for packetAPI discovery; add it with `userdata render --api-token FILE`")
	case server && token:
		if err := checkToken(v.APIToken); err != nil {
			v.errorf("apiToken", "render the user-data again", "%v", err)
		}
	}
}

func (v *validator) servers() {
	const expect, planes = "spec.servers.expect", "spec.servers.controlPlanes"
	n, k := v.Spec.Servers.Expect, v.Spec.Servers.ControlPlanes
	_, hasN := v.values[expect]
	_, hasK := v.values[planes]
	if hasN && (n < 1 || n > 1000) {
		v.errorf(expect, fmt.Sprintf("use %d, or the number of all servers that receive this user-data, including workers", min(max(k, v.Spec.describedServers(), 1), 1000)),
			"invalid number of servers: %d; must be between 1 and 1000", n)
	}
	few := "use 1"
	if n >= 3 {
		few += ", or 3 to tolerate one failure"
	}
	switch {
	case !hasK:
	case k < 1:
		v.errorf(planes, few, "invalid number of control planes: %d", k)
	case hasN && n >= 1 && k > n && !v.formed && v.fine(expect):
		hint := fmt.Sprintf("use %d", planesFor(n))
		if k == planesFor(k) && (v.Spec.Platform != PlatformStatic || v.Spec.describedServers() >= k) {
			hint = fmt.Sprintf("set %s: %d, or %s", expect, k, hint)
		}
		v.errorf(planes, hint+"; expect counts control planes and workers; to grow an existing cluster, use `bootstrap apply` and `userdata render --join`", "%d control planes, but only %s expected", k, are(n, "server"))
	case k == 2:
		v.errorf(planes, few, "2 control planes are less reliable than 1: etcd loses quorum if either fails")
	case k > 7:
		v.errorf(planes, "use 7, or 5, or 3; the remaining servers become workers", "%d control planes would slow down etcd: every write must be acknowledged by a majority", k)
	case k%2 == 0:
		v.warnf(planes, fmt.Sprintf("use %d, which tolerates the same number of failures", k-1), "%d control planes: an even number does not improve fault tolerance", k)
	}
	if after := v.Spec.Servers.Replace.After; after != 0 && (after < time.Minute || after > 24*time.Hour) {
		v.errorf("spec.servers.replace.after", "must be between 1m and 24h, because gossip needs a minute to confirm that a server is down; the default is 10m", "%s is out of range", after)
	}
	if v.Spec.Servers.Quorum == QuorumMajority {
		v.warnf("spec.servers.quorum", "use safe, which tolerates up to about a third of the servers being wiped or surplus", "with a majority quorum, a single server losing its disk during cluster formation can result in two separate clusters")
	}
}

func (v *validator) eligible(server bool) {
	const at = "spec.servers.eligible"
	e := v.Spec.Servers.Eligible
	founding := !server && !v.formed // afterwards a rule may well select nobody
	given := keysSet(map[string]bool{"tag": e.Tag != "", "hostname": e.Hostname != "", "list": len(e.List) > 0, "all": e.All, "none": e.None})
	if len(given) > 1 {
		v.errorf(at, keepOne(at, given), "%s are mutually exclusive", strings.Join(given, " and "))
	}
	if e.None && !server {
		v.errorf(at+".none", "remove it; `userdata render --role worker` writes it for servers that must be workers", "no server is eligible to be a control plane, so the cluster cannot form")
	}
	if _, err := path.Match(e.Hostname, ""); err != nil {
		v.errorf(at+".hostname", use(nearPattern(e.Hostname), "for example cp-* or node-[1-3]"), "%q is not a valid pattern", e.Hostname)
	} else if letter := foreign(e.Hostname); letter != "" && founding {
		v.errorf(at+".hostname", use(nearPattern(e.Hostname), "for example cp-* or node-[1-3]"), "%q matches no server: node names cannot contain %q", abbreviate(e.Hostname), letter)
	}
	v.distinct(at+".list", e.List)
	n := len(e.List)
	if founding {
		n = v.nodes(at+".list", e.List)
	}
	if k := v.Spec.Servers.ControlPlanes; len(e.List) > 0 && n < k {
		v.errorf(at+".list", tooFewEligible(n), "lists %s, but controlPlanes is %d", count(n, "server"), k)
	}
}

func (v *validator) electors() {
	const at = "spec.servers.electors"
	for i, id := range v.Spec.Servers.Electors {
		if !isHex(id, 32) {
			v.errorf(index(at, i), use(nearHex(id, 32), "see the hw field in `bootstrap status -o json` on the server"), "%q is not a valid hardware ID: must be 32 lower-case hex digits", abbreviate(id))
		}
	}
	v.distinct(at, v.Spec.Servers.Electors)
	if n := v.Spec.Servers.Expect; n > 0 && len(v.Spec.Servers.Electors) > n && v.fine("spec.servers.expect") {
		v.errorf(at, fmt.Sprintf("remove %s; only founding servers can be electors", index(at, len(v.Spec.Servers.Electors)-1)), "lists %s, but only %s expected", count(len(v.Spec.Servers.Electors), "elector"), are(n, "server"))
	}
}

func (v *validator) join() {
	const at = "spec.join.ca"
	if ca := v.Spec.Join.CA; ca != "" && !IsCAHash(ca) {
		v.errorf(at, use(nearKeyHash(ca), caHashHint), "%q is not a valid CA hash", abbreviate(ca))
	}
}

const caHashHint = "must be sha256: followed by 64 lower-case hex digits; see the caHash field in `bootstrap status -o json` on any server in the cluster"

// IsCAHash says that s is the hash of a CA's public key as kubeadm writes it.
func IsCAHash(s string) bool {
	sum, ok := strings.CutPrefix(s, "sha256:")
	return ok && isHex(sum, 64)
}

func (v *validator) source() {
	const at = "spec.metadata"
	m := v.Spec.MetadataSource
	if v.Spec.Platform == PlatformStatic {
		if _, ok := v.values[at]; ok {
			v.errorf(at, "remove it, or set platform to the type of your metadata service", "is not used with platform: static")
		}
		return
	}
	if m.URL != "" && v.Spec.Platform == PlatformCloudInit {
		v.errorf(at+".url", "remove it, or set platform to match the metadata service at this URL", "is not used with platform: cloudinit, which reads a file")
	}
	if m.URL == "" && v.Spec.Platform == PlatformPacket {
		v.missing(at+".url", "set the base URL of your metadata service, such as url: http://169.254.169.254; servers read URL/metadata")
	} else if u, err := url.Parse(m.URL); m.URL != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "") {
		v.errorf(at+".url", use(strings.TrimSuffix(nearURL(m.URL, "http", "https"), "/metadata"), "for example http://169.254.169.254"), "%q must be an http or https URL with a host and no credentials, query or fragment", abbreviate(m.URL))
	} else if strings.HasSuffix(strings.TrimRight(u.Path, "/"), "/metadata") {
		v.errorf(at+".url", "use "+strings.TrimSuffix(strings.TrimRight(m.URL, "/"), "/metadata"), "%q must be the base URL, because muster appends /metadata", m.URL)
	}
	if u, err := url.Parse(m.URL); err == nil {
		if a, err := netip.ParseAddr(u.Hostname()); err == nil {
			v.example(at+".url", a)
		}
	}
	if m.Deadline != 0 && (m.Deadline < 10*time.Second || m.Deadline > time.Hour) {
		v.errorf(at+".deadline", "must be between 10s and 1h; the default is 5m", "%s is out of range", m.Deadline)
	}
}

// agentURL accepts what a shell may read from an unquoted word of an environment
// file: fetch.env is sourced.
var agentURL = regexp.MustCompile(`^[a-z][a-z0-9+.-]*://[A-Za-z0-9._~:/?#\[\]@!&*+,;=%-]+$`)

// label is a DNS label of RFC 1123.
var label = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// name checks a DNS label, empty ones are reported as missing elsewhere.
func (v *validator) name(path, name string) {
	if name != "" && !label.MatchString(name) {
		v.errorf(path, use(nearLabel(name), "use at most 63 lower-case letters, digits and hyphens, not starting or ending with a hyphen, such as k8s-bgp"), "%q is not a valid DNS label", abbreviate(name))
	}
}

// distinct reports elements that stand in a list twice.
func (v *validator) distinct(path string, list []string) {
	first := map[string]int{}
	for i, s := range list {
		if j, twice := first[s]; !twice {
			first[s] = i
		} else if s != "" {
			v.errorf(index(path, i), "remove it", "%q is listed twice, first as element %s", abbreviate(s), v.writtenIndex(path, j))
		}
	}
}

// example warns of an address that documentation uses.
func (v *validator) example(path string, a netip.Addr) {
	for _, p := range documentation {
		if p.Contains(a) {
			v.warnf(path, "use your own address", "%s is an example address (%s is reserved for documentation)", a, p)
		}
	}
}

// documentation lists ranges that no network uses (RFC 5737, RFC 3849).
var documentation = []netip.Prefix{
	netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("198.51.100.0/24"),
	netip.MustParsePrefix("203.0.113.0/24"), netip.MustParsePrefix("2001:db8::/32"),
}

// isUnicast says that a can be the address of a server.
func isUnicast(a netip.Addr) bool {
	return a.IsValid() && !a.IsUnspecified() && !a.IsLoopback() && !a.IsMulticast() && a != netip.AddrFrom4([4]byte{255, 255, 255, 255})
}

// isHex says that s is n lower-case hex digits.
func isHex(s string, n int) bool {
	_, err := hex.DecodeString(s)
	return err == nil && len(s) == n && s == strings.ToLower(s)
}

// index is the path of an element of a list.
func index(path string, i int) string { return fmt.Sprintf("%s[%d]", path, i) }
