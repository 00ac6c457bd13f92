package kubeadm

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/layout"
)

// volume is kubeadm's HostPathMount.
type volume struct {
	Name      string `yaml:"name"`
	HostPath  string `yaml:"hostPath"`
	MountPath string `yaml:"mountPath"`
	ReadOnly  bool   `yaml:"readOnly,omitempty"`
	PathType  string `yaml:"pathType,omitempty"`
}

type etcdSection struct {
	Local localEtcd `yaml:"local,omitempty"`
}

type localEtcd struct {
	ExtraArgs []arg `yaml:"extraArgs,omitempty"`
}

func etcdOptions(o cluster.EtcdOptions) etcdSection { return etcdSection{localEtcd{args(o.ExtraArgs)}} }

func args(extra []cluster.ExtraArg) []arg {
	var out []arg
	for _, a := range extra {
		out = append(out, arg(a))
	}
	return out
}

// in adds what the cluster file says of a component.
func (c component) in(k cluster.Kubernetes, o cluster.Component) component {
	if gates := componentGates(k.FeatureGates); len(gates) > 0 {
		var words []string
		for _, name := range slices.Sorted(maps.Keys(gates)) {
			words = append(words, fmt.Sprint(name, "=", gates[name]))
		}
		c.ExtraArgs = append(c.ExtraArgs, arg{"feature-gates", strings.Join(words, ",")})
	}
	c.ExtraArgs = append(c.ExtraArgs, args(o.ExtraArgs)...)
	for _, v := range o.ExtraVolumes {
		c.ExtraVolumes = append(c.ExtraVolumes, volume(v))
	}
	return c
}

// kubeadmGates are the feature gates of kubeadm itself, which no component knows.
// Source: kubeadm 1.34 to 1.37, cmd/kubeadm/app/features.
var kubeadmGates = []string{"ControlPlaneKubeletLocalMode", "NodeLocalCRISocket", "PublicKeysECDSA", "RootlessControlPlane", "WaitForAllControlPlaneComponents"}

func ownGates(all map[string]bool) map[string]bool {
	gates := maps.Clone(all)
	maps.DeleteFunc(gates, func(name string, _ bool) bool { return !slices.Contains(kubeadmGates, name) })
	return gates
}

// componentGates are a mapping as in a file, which merge lays others over.
func componentGates(all map[string]bool) map[string]any {
	gates := map[string]any{}
	for name, on := range all {
		if !slices.Contains(kubeadmGates, name) {
			gates[name] = on
		}
	}
	return gates
}

// The API server sees these files without a volume of their own: kubeadm gives it the
// directory of its certificates.
const (
	auditPolicy    = "audit-policy.yaml"
	authentication = "authentication.yaml"
)

var optionNames = []string{auditPolicy, authentication}

func optionPath(name string) string { return layout.KubernetesPKI + "/" + name }

// apiServerOptions are the arguments and volumes by which the API server runs beside those
// of kubeadm.
func apiServerOptions(k cluster.Kubernetes) component {
	c := component{ExtraArgs: []arg{{"shutdown-delay-duration", shutdownDelay}}}
	if a := k.Audit; len(a.Policy.Rules) > 0 {
		log := cmp.Or(a.Log, "/var/log/kubernetes/audit.log")
		c.ExtraArgs = append(c.ExtraArgs, arg{"audit-policy-file", optionPath(auditPolicy)}, arg{"audit-log-path", log},
			arg{"audit-log-maxage", strconv.Itoa(cmp.Or(a.MaxAge, 30))}, arg{"audit-log-maxbackup", strconv.Itoa(cmp.Or(a.MaxBackups, 10))}, arg{"audit-log-maxsize", strconv.Itoa(cmp.Or(a.MaxSize, 100))})
		c.ExtraVolumes = append(c.ExtraVolumes, volume{Name: "audit-log", HostPath: path.Dir(log), MountPath: path.Dir(log), PathType: "DirectoryOrCreate"})
	}
	if k.OIDC.Issuer != "" {
		c.ExtraArgs = append(c.ExtraArgs, arg{"authentication-config", optionPath(authentication)})
	}
	if k.EncryptSecrets {
		c.ExtraArgs = append(c.ExtraArgs, encryptionFlags...)
	}
	return c
}

// optionFiles are the files that those arguments name.
func optionFiles(k cluster.Kubernetes) (map[string][]byte, error) {
	files := map[string][]byte{}
	var err error
	if p := k.Audit.Policy; len(p.Rules) > 0 {
		p.APIVersion, p.Kind = "audit.k8s.io/v1", "Policy"
		files[auditPolicy], err = documents(p)
	}
	if k.OIDC.Issuer != "" && err == nil {
		files[authentication], err = documents(authenticationOf(k.OIDC))
	}
	return files, err
}

// authenticationConfiguration is the part of apiserver.config.k8s.io/v1, which Kubernetes
// has since 1.34, that the flags --oidc-… stand for. The API server reads a changed file
// while it runs.
type authenticationConfiguration struct {
	APIVersion string `yaml:"apiVersion"`
	Kind       string `yaml:"kind"`
	JWT        []jwt  `yaml:"jwt"`
}

type jwt struct {
	Issuer struct {
		URL                  string   `yaml:"url"`
		Audiences            []string `yaml:"audiences"`
		CertificateAuthority string   `yaml:"certificateAuthority,omitempty"`
	} `yaml:"issuer"`
	ClaimValidationRules []requiredClaim `yaml:"claimValidationRules,omitempty"`
	ClaimMappings        struct {
		Username prefixedClaim  `yaml:"username"`
		Groups   *prefixedClaim `yaml:"groups,omitempty"`
	} `yaml:"claimMappings"`
}

type requiredClaim struct {
	Claim         string `yaml:"claim"`
	RequiredValue string `yaml:"requiredValue"`
}

type prefixedClaim struct {
	Claim  string `yaml:"claim"`
	Prefix string `yaml:"prefix"`
}

func authenticationOf(o cluster.OIDC) authenticationConfiguration {
	var j jwt
	j.Issuer.URL, j.Issuer.Audiences, j.Issuer.CertificateAuthority = o.Issuer, []string{o.ClientID}, o.CA
	for _, claim := range slices.Sorted(maps.Keys(o.RequiredClaims)) {
		j.ClaimValidationRules = append(j.ClaimValidationRules, requiredClaim{claim, o.RequiredClaims[claim]})
	}
	name := prefixedClaim{cmp.Or(o.UsernameClaim, "sub"), o.UsernamePrefix}
	switch { // as with --oidc-username-prefix
	case o.UsernamePrefix == "-":
		name.Prefix = ""
	case o.UsernamePrefix == "" && name.Claim != "email":
		name.Prefix = o.Issuer + "#"
	}
	j.ClaimMappings.Username = name
	if o.GroupsClaim != "" {
		j.ClaimMappings.Groups = &prefixedClaim{o.GroupsClaim, o.GroupsPrefix}
	}
	return authenticationConfiguration{APIVersion: "apiserver.config.k8s.io/v1", Kind: "AuthenticationConfiguration", JWT: []jwt{j}}
}

// layOptions puts the files on a control plane. Those that another one gave count: all API
// servers go by the same.
func (k *Kubeadm) layOptions() error {
	if err := k.checkVolumes(); err != nil {
		return err
	}
	files, err := optionFiles(k.Cluster.Spec.Kubernetes)
	if err != nil {
		return err
	}
	given, err := k.optionsIn(layout.PKI)
	if err != nil {
		return err
	}
	for name, text := range given {
		files[name] = []byte(text)
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := k.put(optionPath(name), files[name], 0o600); err != nil {
			return err
		}
	}
	return nil
}

// Revise gives an API server that has an OIDC provider or an audit policy those of the
// cluster file. It reads the first again within a minute, and the second when it starts.
func (k *Kubeadm) Revise() error {
	files, err := optionFiles(k.Cluster.Spec.Kubernetes)
	if err != nil {
		return err
	}
	has, err := k.optionsIn(layout.KubernetesPKI)
	if err != nil {
		return err
	}
	for _, name := range optionNames {
		now, there := has[name]
		if next := files[name]; !there || next == nil || string(next) == now {
			continue
		}
		if err := k.put(optionPath(name), files[name], 0o600); err != nil {
			return err
		}
	}
	return nil
}

// optionsIn reads the files in a directory: that of the API server, or muster's own, where
// they wait while kubeadm reset may empty the other.
func (k *Kubeadm) optionsIn(dir string) (map[string]string, error) {
	files := map[string]string{}
	for _, name := range optionNames {
		data, err := os.ReadFile(filepath.Join(k.path(dir), name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("reading a file of the API server: %w", err)
		}
		files[name] = string(data)
	}
	return files, nil
}

// keepOptions keeps what another control plane gave.
func (k *Kubeadm) keepOptions(files map[string]string) error {
	for _, name := range optionNames {
		at := layout.PKI + "/" + name
		if text, given := files[name]; given {
			if err := k.put(at, []byte(text), 0o600); err != nil {
				return err
			}
		} else if err := os.Remove(k.path(at)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("removing what a former cluster gave for the API server: %w", err)
		}
	}
	return nil
}

// checkVolumes finds what a component would wait for without a word: kubeadm gives up
// after minutes, and does not say why.
func (k *Kubeadm) checkVolumes() error {
	o := k.Cluster.Spec.Kubernetes
	for _, c := range []struct {
		key string
		cluster.Component
	}{{"apiServer", o.APIServer}, {"controllerManager", o.ControllerManager}, {"scheduler", o.Scheduler}} {
		for _, v := range c.ExtraVolumes {
			if v.PathType != "File" && v.PathType != "Directory" && v.PathType != "Socket" {
				continue
			}
			if _, err := os.Stat(k.path(v.HostPath)); errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("this server has no %s, which spec.kubernetes.%s.extraVolumes names with pathType %s: put it there, and into the server's image", v.HostPath, c.key, v.PathType)
			}
		}
	}
	return nil
}
