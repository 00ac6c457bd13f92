package config

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/encryption"
	"github.com/mustermetal/muster/pkg/layout"
)

// Volume is kubeadm's HostPathMount.
type Volume struct {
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
	ExtraArgs []Arg `yaml:"extraArgs,omitempty"`
}

func etcdOptions(o cluster.EtcdOptions) etcdSection { return etcdSection{localEtcd{args(o.ExtraArgs)}} }

func args(extra []cluster.ExtraArg) []Arg {
	var out []Arg
	for _, a := range extra {
		out = append(out, Arg(a))
	}
	return out
}

// with adds the cluster file's settings for a component.
func (c Component) with(k cluster.Kubernetes, o cluster.Component) Component {
	if gates := componentGates(k.FeatureGates); len(gates) > 0 {
		var words []string
		for _, name := range slices.Sorted(maps.Keys(gates)) {
			words = append(words, fmt.Sprint(name, "=", gates[name]))
		}
		c.ExtraArgs = append(c.ExtraArgs, Arg{"feature-gates", strings.Join(words, ",")})
	}
	c.ExtraArgs = append(c.ExtraArgs, args(o.ExtraArgs)...)
	for _, v := range o.ExtraVolumes {
		c.ExtraVolumes = append(c.ExtraVolumes, Volume(v))
	}
	return c
}

// kubeadmGates are kubeadm's own feature gates, which the components reject. Source: kubeadm 1.34
// to 1.37, cmd/kubeadm/app/features.
var kubeadmGates = []string{"ControlPlaneKubeletLocalMode", "NodeLocalCRISocket", "PublicKeysECDSA", "RootlessControlPlane", "WaitForAllControlPlaneComponents"}

func kubeadmOnlyGates(all map[string]bool) map[string]bool {
	gates := maps.Clone(all)
	maps.DeleteFunc(gates, func(name string, _ bool) bool { return !slices.Contains(kubeadmGates, name) })
	return gates
}

// componentGates returns the other feature gates, as a generic map so that merge can overlay them.
func componentGates(all map[string]bool) map[string]any {
	gates := map[string]any{}
	for name, on := range all {
		if !slices.Contains(kubeadmGates, name) {
			gates[name] = on
		}
	}
	return gates
}

// These files need no volume, because kubeadm mounts the PKI directory into the API server.
const (
	AuditPolicyFile    = "audit-policy.yaml"
	AuthenticationFile = "authentication.yaml"
)

// APIServerFileNames lists the files that APIServerFiles can return.
var APIServerFileNames = []string{AuditPolicyFile, AuthenticationFile}

// APIServerFilePath returns where the API server reads one of those files.
func APIServerFilePath(name string) string { return layout.KubernetesPKI + "/" + name }

// apiServerOptions returns the flags and volumes that muster adds to kubeadm's.
func apiServerOptions(k cluster.Kubernetes) Component {
	c := Component{ExtraArgs: []Arg{{"shutdown-delay-duration", shutdownDelay}}}
	if a := k.Audit; len(a.Policy.Rules) > 0 {
		log := cmp.Or(a.Log, "/var/log/kubernetes/audit.log")
		c.ExtraArgs = append(c.ExtraArgs, Arg{"audit-policy-file", APIServerFilePath(AuditPolicyFile)}, Arg{"audit-log-path", log},
			Arg{"audit-log-maxage", strconv.Itoa(cmp.Or(a.MaxAge, 30))}, Arg{"audit-log-maxbackup", strconv.Itoa(cmp.Or(a.MaxBackups, 10))}, Arg{"audit-log-maxsize", strconv.Itoa(cmp.Or(a.MaxSize, 100))})
		c.ExtraVolumes = append(c.ExtraVolumes, Volume{Name: "audit-log", HostPath: path.Dir(log), MountPath: path.Dir(log), PathType: "DirectoryOrCreate"})
	}
	if k.OIDC.Issuer != "" {
		c.ExtraArgs = append(c.ExtraArgs, Arg{"authentication-config", APIServerFilePath(AuthenticationFile)})
	}
	if k.EncryptSecrets {
		c.ExtraArgs = append(c.ExtraArgs, EncryptionFlags...)
	}
	return c
}

// APIServerFiles returns the audit policy and authentication configuration, by file name.
func APIServerFiles(k cluster.Kubernetes) (map[string][]byte, error) {
	files := map[string][]byte{}
	var err error
	if p := k.Audit.Policy; len(p.Rules) > 0 {
		p.APIVersion, p.Kind = "audit.k8s.io/v1", "Policy"
		files[AuditPolicyFile], err = marshalDocuments(p)
	}
	if k.OIDC.Issuer != "" && err == nil {
		files[AuthenticationFile], err = marshalDocuments(authenticationOf(k.OIDC))
	}
	return files, err
}

// authenticationConfiguration is the subset of apiserver.config.k8s.io/v1 (Kubernetes 1.34 and
// later) that corresponds to the --oidc-… flags. The API server reloads the file when it changes.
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

// EncryptionFlags enable the encryption of Secrets. The file is in a directory that kubeadm mounts
// into every API server, and that kubeadm reset empties.
var EncryptionFlags = []Arg{{encryption.ConfigFlag, layout.Encryption}, {encryption.ReloadFlag, "true"}}
