package cluster

import (
	"net/url"
	"strings"
)

// Registry configures how containerd pulls images from one registry. A mirror uses the CA and the
// credentials of the entry whose `name` is the mirror's host.
type Registry struct {
	// Name is the registry's host and optional port, as they appear in image names. `_default`
	// sets the mirrors of all registries that have no entry.
	Name string `yaml:"name" required:"true" example:"registry.example.net"`
	// Mirrors are the URLs to try, in order, before the registry itself. A path that includes /v2
	// is used as it is (containerd's override_path). Otherwise, /v2 is appended.
	Mirrors []string `yaml:"mirrors,omitempty" example:"[https://harbor.example.net/v2/dockerhub]"`
	// PlainHTTP connects to the registry without TLS.
	PlainHTTP bool `yaml:"plainHTTP,omitempty"`
	// CA is a CA certificate to trust for this host only: either PEM text or the path of a PEM
	// file, relative to the cluster file.
	CA string `yaml:"ca,omitempty" example:"registry-ca.pem"`
	// Username is the user name for all pulls from this host, by any pod.
	Username string `yaml:"username,omitempty" example:"robot"`
	// Password is the user's password or access token. It is included in the user-data.
	Password Secret `yaml:"password,omitempty"`
	// PasswordFile is the path of a file that contains the password, relative to the cluster
	// file. `userdata render` embeds the password in the user-data.
	PasswordFile string `yaml:"passwordFile,omitempty" example:"registry.password"`
}

// DefaultRegistry is the name of the entry for all registries that have none.
const DefaultRegistry = "_default"

func (v *validator) registries(read func(string) ([]byte, error)) {
	names, needsTLS := map[string]int{}, map[string]bool{}
	for _, r := range v.Spec.Registries {
		needsTLS[r.Name] = needsTLS[r.Name] || r.Username != "" && !r.PlainHTTP
	}
	for i := range v.Spec.Registries {
		r, at := &v.Spec.Registries[i], index("spec.registries", i)
		v.registryName(at, *r)
		if j, twice := names[r.Name]; !twice {
			names[r.Name] = i
		} else if r.Name != "" {
			v.errorf(at+".name", "remove "+at+"; its other keys belong in the first entry", "%q is already used by element %d", abbreviate(r.Name), j)
		}
		for j, mirror := range r.Mirrors {
			v.registryMirror(index(at+".mirrors", j), mirror, needsTLS)
		}
		v.distinct(at+".mirrors", r.Mirrors)
		if r.CA != "" && r.PlainHTTP {
			v.errorf(at+".ca", keepOne(at, []string{"ca", "plainHTTP"}), "cannot be combined with plainHTTP, which disables TLS")
		} else if r.CA != "" {
			v.certificates(at+".ca", &r.CA, read)
		}
		v.registryCredentials(at, r, read)
	}
}

func (v *validator) registryName(at string, r Registry) {
	u, err := url.Parse("https://" + r.Name)
	switch {
	case r.Name == "": // reported as missing
	case r.Name == DefaultRegistry:
		if r.PlainHTTP || r.CA != "" || r.Username != "" {
			v.errorf(at, v.removeGiven(at+".plainHTTP", at+".ca", at+".username", at+".password", at+".passwordFile")+"; such keys belong in an entry whose name is the mirror's host", "%s can only have mirrors, because its settings apply to every registry", DefaultRegistry)
		}
	case err != nil || u.Host != r.Name || !isServerURL(u):
		v.errorf(at+".name", use(or(strings.TrimPrefix(strings.TrimPrefix(nearOrigin(r.Name, "https"), "https://"), "http://"), nearHost(r.Name)), "for example docker.io, or "+DefaultRegistry+" for all registries"), "must be a host with an optional port, and no scheme or path")
	case r.Name == "index.docker.io" || r.Name == "registry-1.docker.io":
		v.warnf(at+".name", "use docker.io", "is not the name under which containerd looks up Docker Hub")
	}
}

func (v *validator) registryMirror(at, mirror string, needsTLS map[string]bool) {
	u, err := url.Parse(mirror)
	switch {
	case err != nil || !isServerURL(u):
		v.errorf(at, use(nearURL(mirror, "https", "http"), "for example https://mirror.example.net"), "must be an http or https URL with a host and no query")
	case u.User != nil:
		v.errorf(at, use(nearURL(mirror, "https", "http"), "remove it")+"; the credentials belong in the username and passwordFile of an entry named "+u.Host, "must not contain credentials")
	case u.Scheme == "http" && needsTLS[u.Host]:
		v.errorf(at, use(nearURL(mirror, "https"), "remove it")+", or set plainHTTP in the entry for "+u.Host, "would send the password for %s unencrypted", u.Host)
	}
}

func (v *validator) registryCredentials(at string, r *Registry, read func(string) ([]byte, error)) {
	switch hasPassword := r.Password != "" || r.PasswordFile != ""; {
	case !v.whole(at):
	case r.Password != "" && r.PasswordFile != "":
		v.errorf(at+".passwordFile", keepOne(at, []string{"passwordFile", "password"}), "password and passwordFile are mutually exclusive")
	case hasPassword && r.Username == "":
		v.missing(at+".username", "for example username: robot; a password requires a user name")
	case !hasPassword && r.Username != "":
		v.missing(at+".passwordFile", "set "+at+".passwordFile: registry.password; a user name requires passwordFile or password")
	case strings.Contains(r.Username, ":"):
		v.errorf(at+".username", use(strings.Split(r.Username, ":")[0], "for example robot")+"; the password belongs in passwordFile", "must not contain a colon")
	case r.PasswordFile != "":
		r.Password, r.PasswordFile = v.passwordFile(at+".passwordFile", r.PasswordFile, read), ""
	}
	if r.PlainHTTP && r.Username != "" {
		v.warnf(at+".plainHTTP", "use TLS, and set ca if the certificate is private", "sends the password over the network unencrypted")
	}
}
