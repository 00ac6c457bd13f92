package cluster

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"
)

// Proxy configures the HTTP proxy that servers use for downloads and image pulls. Kubernetes,
// pods, metadata requests and calls between agents never use it (see docs/proxy.md).
type Proxy struct {
	// HTTP is the proxy URL for http requests. It can include a user name and a percent-encoded
	// password.
	HTTP string `yaml:"http,omitempty" example:"http://proxy.example.net:3128"`
	// HTTPS is the proxy URL for https requests, usually the same as `http`.
	HTTPS string `yaml:"https,omitempty" example:"http://proxy.example.net:3128"`
	// PasswordFile is the path of a file that contains the password for the user named in the
	// URLs, relative to the cluster file. `userdata render` embeds the password in the user-data.
	PasswordFile string `yaml:"passwordFile,omitempty" example:"proxy.password"`
	// NoProxy lists additional hosts, domains and CIDRs to connect to directly. muster automatically adds the
	// cluster's own addresses and ranges.
	NoProxy []string `yaml:"noProxy,omitempty" example:"[.corp.example.net]"`
}

// ProxyEnv returns the proxy settings as environment variables (KEY=value), in both letter cases
// because programs disagree on which one to read. It is empty without a proxy. The values can
// contain a password.
func (s Spec) ProxyEnv() []string {
	if s.Proxy.HTTP == "" && s.Proxy.HTTPS == "" {
		return nil
	}
	var env []string
	add := func(key, value string) {
		if value != "" {
			env = append(env, key+"="+value, strings.ToLower(key)+"="+value)
		}
	}
	add("HTTP_PROXY", canonicalProxy(s.Proxy.HTTP))
	add("HTTPS_PROXY", canonicalProxy(s.Proxy.HTTPS))
	add("NO_PROXY", strings.Join(s.noProxy(), ","))
	return env
}

// ProxyEnvFile returns ProxyEnv in a form that both a shell and systemd can read. No value contains
// a single quote: credentials are percent-encoded, and host names are validated.
func (s Spec) ProxyEnvFile() string {
	var b strings.Builder
	for _, pair := range s.ProxyEnv() {
		key, value, _ := strings.Cut(pair, "=")
		b.WriteString(key + "='" + value + "'\n")
	}
	return b.String()
}

// canonicalProxy spells out the port, because curl defaults to 1080 and Go to that of the scheme.
func canonicalProxy(address string) string {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return ""
	}
	port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])
	return (&url.URL{Scheme: u.Scheme, User: u.User, Host: net.JoinHostPort(u.Hostname(), port)}).String()
}

// noProxy lists the destinations that are reached directly.
func (s Spec) noProxy() []string {
	var names []string
	var ranges []netip.Prefix
	for _, entry := range slices.Concat(s.ownNetworks(), s.Proxy.NoProxy) {
		if p, err := netip.ParsePrefix(entry); err == nil {
			ranges = append(ranges, p.Masked())
		} else if a, err := netip.ParseAddr(entry); err == nil {
			ranges = append(ranges, single(a))
		} else if entry != "" {
			names = append(names, strings.ToLower(strings.TrimPrefix(entry, "*")))
		}
	}
	// A range sorts before those that it contains, which are dropped: user-data has a size limit.
	slices.SortFunc(ranges, func(a, b netip.Prefix) int { return cmp.Or(a.Addr().Compare(b.Addr()), a.Bits()-b.Bits()) })
	var last netip.Prefix
	var outer []netip.Prefix // sorted and disjoint
	for _, p := range ranges {
		if last.Contains(p.Addr()) {
			continue
		}
		if last, outer = p, append(outer, p); p.IsSingleIP() {
			names = append(names, p.Addr().String())
		} else {
			names = append(names, p.String())
		}
	}
	// wget, and curl before 7.86, ignore CIDRs, so the addresses that they use are also listed singly.
	names = append(names, "127.0.0.1", "169.254.169.254")
	for _, address := range slices.Concat(s.Agent.URLs, s.Artifacts.Mirrors) {
		a, err := netip.ParseAddr(hostOf(address))
		// The cluster file may not name the subnet that the servers share with `userdata serve`.
		next := sort.Search(len(outer), func(i int) bool { return a.Less(outer[i].Addr()) })
		if err == nil && (a.IsPrivate() || next > 0 && outer[next-1].Contains(a)) {
			names = append(names, a.String())
		}
	}
	seen := map[string]bool{}
	return slices.DeleteFunc(names, func(name string) bool {
		duplicate := seen[name]
		seen[name] = true
		return duplicate
	})
}

// ownNetworks returns the names, addresses and CIDRs of the cluster itself. Some can be empty.
func (s Spec) ownNetworks() []string {
	k := s.Kubernetes
	out := []string{"localhost", ".svc", "127.0.0.0/8", "::1", "169.254.0.0/16", "fe80::/10", hostOf("//" + k.Endpoint.Address), hostOf(s.MetadataSource.URL)}
	if k.DNSDomain != "" {
		out = append(out, "."+k.DNSDomain)
	}
	for _, p := range slices.Concat(k.PodSubnets, k.ServiceSubnets) {
		out = append(out, p.String())
	}
	for _, e := range s.Network.ElasticIPs {
		out = append(out, e.Address.String())
	}
	for _, d := range s.Discovery {
		if d.Subnet != SubnetPrivate {
			out = append(out, d.Subnet)
		}
		for _, a := range d.Static {
			out = append(out, a.String())
		}
	}
	for _, server := range s.Static {
		out = append(out, server.Match.Address)
		for _, a := range server.Addresses {
			out = append(out, a.Address.String())
		}
	}
	return out
}

func hostOf(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Hostname()
}

var plainHostName = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

// isHost reports whether text is a DNS name or an IP address.
func isHost(text string) bool {
	a, err := netip.ParseAddr(text)
	return err == nil && a.Zone() == "" || len(text) <= 253 && plainHostName.MatchString(text)
}

// isServerURL reports whether u is an http or https URL with a valid host and port, and no query.
func isServerURL(u *url.URL) bool {
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "80"), 10, 16)
	return (u.Scheme == "http" || u.Scheme == "https") && isHost(u.Hostname()) && err == nil && port > 0 && u.RawQuery == "" && u.Fragment == ""
}

// outbound validates spec.proxy, spec.trust and spec.registries, and embeds the files they name.
func (v *validator) outbound(read func(path string) ([]byte, error)) {
	v.proxy(read)
	for i := range v.Spec.Trust.CAs {
		v.certificates(index("spec.trust.cas", i), &v.Spec.Trust.CAs[i], read)
	}
	v.registries(read)
}

func (v *validator) proxy(read func(string) ([]byte, error)) {
	const at = "spec.proxy"
	p := &v.Spec.Proxy
	switch {
	case !v.whole(at):
	case p.HTTP != "" && p.HTTPS == "":
		v.warnf(at+".http", "set spec.proxy.https too, usually to the same URL", "is not used for https downloads and image pulls, which will connect directly")
	case p.HTTP == "" && p.HTTPS == "" && p.PasswordFile != "":
		v.missing(at+".https", "remove spec.proxy.passwordFile, or set the URL of the proxy, with a user name")
	case p.HTTP == "" && p.HTTPS == "" && len(p.NoProxy) > 0:
		v.warnf(at+".noProxy", "set http and https, or remove it", "has no effect without a proxy")
	}
	var password Secret
	if p.PasswordFile != "" {
		password, p.PasswordFile = v.passwordFile(at+".passwordFile", p.PasswordFile, read), ""
	}
	v.proxyURL(at+".http", &p.HTTP, password)
	v.proxyURL(at+".https", &p.HTTPS, password)
	for i, entry := range p.NoProxy {
		_, err := netip.ParsePrefix(entry)
		if domain := strings.TrimPrefix(strings.TrimPrefix(entry, "*."), "."); err != nil && !isHost(entry) && !plainHostName.MatchString(domain) {
			v.errorf(index(at+".noProxy", i), noProxyHint(entry), "%q is not a host, domain or CIDR", abbreviate(entry))
		}
	}
}

func noProxyHint(entry string) string {
	const hint = "remove it, or list one host, domain or CIDR per element"
	switch entry = strings.TrimRight(entry, ".,; "); {
	case len(strings.Fields(entry)) > 1:
		return hint
	case strings.Contains(entry, "/") && !strings.Contains(entry, "//"):
		return use(or(nearPrefix("", entry), nearHost(entry)), hint)
	case strings.HasPrefix(strings.TrimPrefix(entry, "*"), ".") && nearDomain(entry) != "":
		return "use ." + nearDomain(entry)
	}
	return use(nearHost(entry), hint)
}

// proxyURL adds a password, if there is one, to a valid URL. It never quotes the URL.
func (v *validator) proxyURL(at string, address *string, password Secret) {
	if *address == "" {
		return
	}
	u, err := url.Parse(*address)
	if err != nil || !isServerURL(u) || u.Path != "" && u.Path != "/" {
		v.errorf(at, use(nearOrigin(*address, "http"), "for example http://proxy.example.net:3128")+"; a password must be percent-encoded, or be in passwordFile", "must be an http or https URL with a host and no path")
		return
	}
	_, inURL := u.User.Password()
	switch {
	case password == "":
	case inURL:
		v.errorf(at, "remove spec.proxy.passwordFile, or remove the password from the URL", "cannot contain a password if passwordFile is set")
	case u.User.Username() == "":
		v.errorf(at, "use "+yamlWord(u.Scheme+"://USER@"+u.Host)+" with your user name", "must contain a user name if passwordFile is set")
	default:
		u.User = url.UserPassword(u.User.Username(), password.Reveal())
		*address = u.String()
	}
}
