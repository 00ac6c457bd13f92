package cluster

import (
	"crypto/x509"
	_ "embed"
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// imageRepository is a registry with a path, or without one.
var imageRepository = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]*[a-z0-9])?(:[0-9]{1,5})?(/[a-z0-9]+([._-]+[a-z0-9]+)*)*$`)

// kubeadmOptions checks what goes to kubeadm, as far as a mistake keeps the first control
// plane from starting.
func (v *validator) kubeadmOptions() {
	const at = "spec.kubernetes"
	k := v.Spec.Kubernetes
	for i, name := range k.CertSANs {
		if _, err := netip.ParseAddr(name); err != nil && !isDomain(strings.TrimPrefix(name, "*.")) {
			v.errorf(index(at+".certSANs", i), use(nearHost(name), "for example api.example.net or 10.0.0.5"), "%q is not a valid DNS name or IP address", abbreviate(name))
		}
	}
	v.distinct(at+".certSANs", k.CertSANs)
	if r := k.ImageRepository; r != "" && !imageRepository.MatchString(r) {
		v.errorf(at+".imageRepository", use(nearRepository(r), "for example mirror.example.net/k8s"), "%q is not a valid image repository: must not have a scheme, a tag or a trailing slash", abbreviate(r))
	}
	for _, c := range []struct {
		key, program string
		args         []ExtraArg
		volumes      []ExtraVolume
		own          []ownArgs
	}{
		{"apiServer", "kube-apiserver", k.APIServer.ExtraArgs, k.APIServer.ExtraVolumes, apiServerArgs(k)},
		{"controllerManager", "kube-controller-manager", k.ControllerManager.ExtraArgs, k.ControllerManager.ExtraVolumes, append(featureArgs(k), controllerManagerArgs...)},
		{"scheduler", "kube-scheduler", k.Scheduler.ExtraArgs, k.Scheduler.ExtraVolumes, append(featureArgs(k), schedulerArgs...)},
		{"etcd", "etcd", k.Etcd.ExtraArgs, nil, etcdArgs},
	} {
		v.extraArgs(at+"."+c.key+".extraArgs", c.program, c.args, c.own)
		v.extraVolumes(at+"."+c.key+".extraVolumes", c.volumes)
	}
	v.featureGates()
	v.audit()
	v.oidc()
}

func isDomain(name string) bool {
	for l := range strings.SplitSeq(name, ".") {
		if !label.MatchString(l) {
			return false
		}
	}
	return len(name) <= 253
}

// argument is the name of an argument.
var argument = regexp.MustCompile(`^[a-z0-9]+([.-][a-z0-9]+)*$`)

func (v *validator) extraArgs(at, program string, args []ExtraArg, own []ownArgs) {
	for i, a := range args {
		p := index(at, i)
		why := ""
		for _, o := range own {
			if slices.Contains(strings.Fields(o.names), a.Name) {
				why = o.why
			}
		}
		switch {
		case a.Name == "":
		case !argument.MatchString(a.Name):
			v.errorf(p+".name", flagHint(p, a), "%q is not a valid flag name", abbreviate(a.Name))
		case why != "":
			v.errorf(p, "remove it; "+why, "--%s is managed by muster or kubeadm and cannot be overridden", a.Name)
		case a.Name == "authorization-mode" && !containsAll(a.Value, "Node", "RBAC"):
			v.errorf(p+".value", use(strings.Join(append([]string{"Node", "RBAC"}, without(a.Value, "Node", "RBAC")...), ","), "use Node,RBAC"), "%q must include Node and RBAC, or servers cannot join", abbreviate(a.Value))
		case a.Name == "enable-admission-plugins" && !containsAll(a.Value, "NodeRestriction"):
			v.errorf(p+".value", use(strings.Join(append([]string{"NodeRestriction"}, without(a.Value, "NodeRestriction")...), ","), "use NodeRestriction"), "%q must include NodeRestriction, which kubeadm enables to prevent workers from modifying other nodes", abbreviate(a.Value))
		case a.Name == "disable-admission-plugins" && containsAll(a.Value, "NodeRestriction"):
			v.errorf(p+".value", use(strings.Join(without(a.Value, "NodeRestriction"), ","), "remove "+p), "NodeRestriction is enabled by kubeadm, and the API server fails to start if a plugin is both enabled and disabled")
		case a.Name == "service-node-port-range" && v.Spec.Network.Firewall.Mode != FirewallOff:
			v.warnf(p, "keep NodePorts in the default range, or protect the other ports yourself", "muster's firewall only protects NodePorts 30000 to 32767")
		default:
			v.warnf(p, unchecked, "--%s is passed to %s without validation", a.Name, program)
		}
	}
}

// flagHint is the hint for a flag name that is mistyped or includes the value.
func flagHint(at string, a ExtraArg) string {
	if name, value, ok := strings.Cut(bare(a.Name), "="); ok && nearLabel(name) != "" && !confidential.MatchString(name) {
		return fmt.Sprintf("set %s: {name: %s, value: %q}", at, yamlWord(nearLabel(name)), value)
	}
	name, _, _ := strings.Cut(a.Name, "=")
	return use(nearLabel(name), "remove "+at)
}

// without returns the elements of a comma-separated list, except for the given words in any case.
func without(list string, words ...string) []string {
	return slices.DeleteFunc(splitCommas(list+","), func(element string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return strings.EqualFold(word, element) })
	})
}

func containsAll(list string, words ...string) bool {
	have := strings.Split(list, ",")
	return !slices.ContainsFunc(words, func(w string) bool { return !slices.Contains(have, w) })
}

// kubeadmVolumes are the names of volumes that kubeadm gives its pods.
var kubeadmVolumes = []string{"k8s-certs", "ca-certs", "etc-ca-certificates", "etc-pki-ca-trust", "etc-pki-tls-certs", "usr-share-ca-certificates", "usr-local-share-ca-certificates", "kubeconfig", "flexvolume-dir", "audit-log"}

// volatile are directories that are empty when a server has booted.
var volatile = []string{"/run", "/var/run", "/tmp", "/dev/shm"}

// kubeadmReadOnly are directories of the server that kubeadm gives API server and
// controller manager, so that nothing can be created in them for a mount.
var kubeadmReadOnly = []string{"/etc/kubernetes/pki", "/etc/ssl/certs", "/etc/ca-certificates", "/etc/pki", "/usr/share/ca-certificates", "/usr/local/share/ca-certificates"}

// below is the one of some directories that a path is in, "" for none.
func below(name string, dirs []string) string {
	for _, dir := range dirs {
		if strings.HasPrefix(name, dir+"/") {
			return dir
		}
	}
	return ""
}

func (v *validator) extraVolumes(at string, volumes []ExtraVolume) {
	names, mounts := map[string]bool{}, map[string]bool{}
	for i, x := range volumes {
		p := index(at, i)
		v.name(p+".name", x.Name)
		if slices.Contains(kubeadmVolumes, x.Name) {
			v.errorf(p+".name", renamed(x.Name, i), "volume name %q is reserved by kubeadm", x.Name)
		}
		if x.Name != "" && names[x.Name] {
			v.errorf(p+".name", renamed(x.Name, i), "%q is used twice", abbreviate(x.Name))
		}
		if x.MountPath != "" && mounts[x.MountPath] {
			v.errorf(p+".mountPath", "remove "+p+", or use another path", "%q is used twice", abbreviate(x.MountPath))
		}
		names[x.Name], mounts[x.MountPath] = true, true
		for key, given := range map[string]string{"hostPath": x.HostPath, "mountPath": x.MountPath} {
			if given != "" && (!path.IsAbs(given) || path.Clean(given) != strings.TrimSuffix(given, "/") || given == "/") {
				v.errorf(p+"."+key, use(nearAbsolute(given, "/etc"), "for example /etc/webhook"), "%q must be the absolute path of a file or directory", abbreviate(given))
			}
		}
		if m := path.Clean(x.MountPath); strings.HasPrefix("/etc/kubernetes/pki/", m+"/") && path.IsAbs(m) {
			v.errorf(p+".mountPath", "use /etc/kubernetes/"+or(nearLabel(x.Name), "extra")+"-volume, or another path", "%s would hide the cluster's certificates from the component", m)
		}
		if dir := below(x.MountPath, kubeadmReadOnly); dir != "" && x.HostPath != x.MountPath && !strings.HasPrefix(at, "spec.kubernetes.scheduler.") {
			v.warnf(p+".mountPath", "use another path, or put the file in "+dir+" on the servers; that directory is already mounted in the component's pod",
				"%s must also exist on the servers, or the component fails to start because kubeadm mounts %s read-only", abbreviate(x.MountPath), dir)
		}
		made := x.PathType == "" || strings.HasSuffix(x.PathType, "OrCreate") || x.PathType == "Socket"
		if !made && below(x.HostPath, volatile) != "" {
			hint := "remove " + p + ".pathType"
			if x.PathType == "File" || x.PathType == "Directory" {
				hint = "set " + p + ".pathType: " + x.PathType + "OrCreate"
			}
			v.errorf(p+".hostPath", hint+", or use a persistent path in the server image", "%s does not persist across reboots, and the component cannot start without it", abbreviate(x.HostPath))
		}
	}
}

// featureList has the feature gates of Kubernetes 1.36: the name, and for one that cannot
// be changed any more its value and since which minor version. Source: kubernetes 1.36.3,
// test/compatibility_lifecycle/reference/versioned_feature_list.yaml.
//
//go:embed featuregates.txt
var featureList string

func (v *validator) featureGates() {
	const at = "spec.kubernetes.featureGates."
	minor, known := 0, map[string][]string{"AllAlpha": nil, "AllBeta": nil}
	if m := release.FindStringSubmatch(v.Spec.Kubernetes.Version); m != nil {
		minor, _ = strconv.Atoi(m[1])
	}
	for line := range strings.Lines(featureList) {
		words := strings.Fields(line)
		known[words[0]] = words[1:]
	}
	names, suggestions := sortedKeys(known), maxProblems // each one is compared with every name
	for _, gate := range sortedKeys(v.Spec.Kubernetes.FeatureGates) {
		fixed, found := known[gate]
		since := 0
		if len(fixed) == 2 {
			since, _ = strconv.Atoi(fixed[1])
		}
		switch {
		case !found:
			hint := "check the documentation for Kubernetes " + abbreviate(v.Spec.Kubernetes.Version)
			if suggestions--; suggestions < 0 {
				names = nil
			}
			if near := nearest(gate, names); near != "" {
				hint = "did you mean " + near + "?"
			}
			v.warnf(at+gate, hint, "unknown feature gate; Kubernetes components fail to start if they do not recognise it")
		case len(fixed) != 2 || minor < since:
		case fixed[0] != strconv.FormatBool(v.Spec.Kubernetes.FeatureGates[gate]):
			v.errorf(at+gate, "remove it", "is locked to %s since Kubernetes 1.%d; components fail to start with any other value", fixed[0], since)
		default:
			v.warnf(at+gate, "remove it, because later versions reject it", "is locked to %s since Kubernetes 1.%d", fixed[0], since)
		}
	}
}

var auditStages = []string{"RequestReceived", "ResponseStarted", "ResponseComplete", "Panic"}

func (v *validator) audit() {
	const at = "spec.kubernetes.audit"
	a := v.Spec.Kubernetes.Audit
	if _, given := v.values[at]; given && len(a.Policy.Rules) == 0 {
		v.missing(at+".policy.rules", "for example rules: [{level: Metadata}]")
	}
	if a.Log != "" && (!path.IsAbs(a.Log) || path.Clean(a.Log) != a.Log || strings.HasPrefix(a.Log, "/etc/") || path.Dir(a.Log) == "/") {
		v.errorf(at+".log", use(path.Join("/var/log/kubernetes", or(nearWord(path.Base(a.Log)), "audit.log")), ""), "%q must be the absolute path of a file in a log directory", abbreviate(a.Log))
	}
	for key, limit := range map[string]int{".maxAge": a.MaxAge, ".maxBackups": a.MaxBackups, ".maxSize": a.MaxSize} {
		if _, given := v.values[at+key]; given && limit == 0 && v.fine(at+key) {
			v.errorf(at+key, "use a large number for no limit, or remove it to use the default", "must be greater than 0")
		}
	}
	v.auditStages(at+".policy.omitStages", a.Policy.OmitStages)
	for i, r := range a.Policy.Rules {
		p := index(at+".policy.rules", i)
		v.auditStages(p+".omitStages", r.OmitStages)
		if len(r.NonResourceURLs) > 0 && (len(r.Resources) > 0 || len(r.Namespaces) > 0) {
			v.errorf(p+".nonResourceURLs", "remove it; non-resource URLs need a rule of their own", "a rule cannot apply to both resources and non-resource URLs")
		}
		for j, u := range r.NonResourceURLs {
			if u != "*" && (!strings.HasPrefix(u, "/") || strings.Contains(strings.TrimSuffix(u, "*"), "*")) {
				v.errorf(index(p+".nonResourceURLs", j), use("/"+strings.TrimLeft(strings.SplitAfter(u, "*")[0], "/"), "for example /healthz*"), "%q must begin with / and may contain * only at the end", abbreviate(u))
			}
		}
		for j, x := range r.Resources {
			if strings.Contains(x.Group, "/") {
				v.errorf(fmt.Sprintf("%s.resources[%d].group", p, j), use(strings.Split(x.Group, "/")[0], "remove it"), "%q is not a valid API group", abbreviate(x.Group))
			}
			if len(x.ResourceNames) > 0 && len(x.Resources) == 0 {
				v.missing(fmt.Sprintf("%s.resources[%d].resources", p, j), "for example resources: [configmaps]; resourceNames requires it")
			}
		}
	}
}

func (v *validator) auditStages(at string, stages []string) {
	for i, s := range stages {
		if !slices.Contains(auditStages, s) {
			v.errorf(index(at, i), allowedHint(s, auditStages), "%q is not a valid audit stage", abbreviate(s))
		}
	}
}

func (v *validator) oidc() {
	const at = "spec.kubernetes.oidc"
	o := v.Spec.Kubernetes.OIDC
	if _, given := v.values[at]; !given || !v.fine(at) {
		return
	}
	if u, err := url.Parse(o.Issuer); o.Issuer == "" {
		v.missing(at+".issuer", "for example issuer: https://login.example.net")
	} else if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		v.errorf(at+".issuer", issuerHint(o.Issuer), "%q must be an https URL with no credentials, query or fragment", abbreviate(o.Issuer))
	}
	if o.ClientID == "" {
		v.missing(at+".clientID", "for example clientID: kubernetes")
	}
	if o.GroupsClaim != "" && o.GroupsPrefix == "" {
		v.warnf(at+".groupsClaim", "set "+at+`.groupsPrefix: "oidc:"`, "any user in a provider group named system:masters becomes a cluster administrator")
	}
	if o.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(o.CA)) {
		v.errorf(at+".ca", "paste the file that begins with -----BEGIN CERTIFICATE-----", "is not a valid PEM certificate")
	}
}
