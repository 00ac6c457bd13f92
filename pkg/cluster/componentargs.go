package cluster

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// caDirs are mounted in the API server and the controller manager. Source: kubernetes 1.36.3,
// cmd/kubeadm/app/phases/controlplane/volumes.go.
var caDirs = []string{
	"/etc/kubernetes/pki", "/etc/ssl/certs", "/etc/pki/ca-trust", "/etc/pki/tls/certs", "/etc/ca-certificates",
	"/usr/share/ca-certificates", "/usr/local/share/ca-certificates",
}

// removedFlags are flags from older guides that no supported version has, by component. All three
// components have also dropped those of klog and of the insecure port.
var removedFlags = func() map[string][]string {
	const all = "logtostderr alsologtostderr log-dir log-file address port "
	return map[string][]string{
		"apiServer": strings.Fields(all + "insecure-port insecure-bind-address basic-auth-file kubelet-https service-account-api-audiences " +
			"experimental-encryption-provider-config enable-swagger-ui cloud-provider cloud-config"),
		"controllerManager": strings.Fields(all + "pod-eviction-timeout experimental-cluster-signing-duration enable-taint-manager horizontal-pod-autoscaler-use-rest-clients"),
		"scheduler":         strings.Fields(all + "policy-config-file"),
	}
}()

var (
	// inputFlags name a file that the component needs. Sources: kubernetes 1.36.3 and etcd 3.6.8.
	inputFlags = strings.Fields(`admission-control-config-file audit-policy-file audit-webhook-config-file authentication-config
		authentication-token-webhook-config-file authorization-config authorization-policy-file authorization-webhook-config-file
		egress-selector-config-file encryption-provider-config kubelet-certificate-authority oidc-ca-file token-auth-file tracing-config-file
		client-ca-file requestheader-client-ca-file tls-cert-file tls-private-key-file tls-sni-cert-key config
		config-file client-crl-file peer-crl-file peer-client-cert-file peer-client-key-file`)
	// fileFlag matches other flags that probably name a file, if their value is an absolute path.
	fileFlag = regexp.MustCompile(`(file|config)$`)
	// imageDirs exist in a container without a volume.
	imageDirs = []string{"/dev", "/proc", "/etc/ssl/certs"}
	// outputFlags name a file that the component writes.
	outputFlags = []string{"audit-log-path", "log-outputs"}
)

// componentArgs checks the extra arguments of the control plane components.
func (v *validator) componentArgs() {
	k := v.Spec.Kubernetes
	apiServerMounts := caDirs
	if len(k.Audit.Policy.Rules) > 0 {
		apiServerMounts = append(slices.Clone(caDirs), path.Dir(or(k.Audit.Log, "/var/log/kubernetes/audit.log")))
	}
	for _, c := range []struct {
		key, program string
		Component
		mounted []string
	}{
		{"apiServer", "kube-apiserver", k.APIServer, apiServerMounts},
		{"controllerManager", "kube-controller-manager", k.ControllerManager, append(slices.Clone(caDirs), "/etc/kubernetes/controller-manager.conf")},
		{"scheduler", "kube-scheduler", k.Scheduler, []string{"/etc/kubernetes/scheduler.conf"}},
		{"etcd", "etcd", Component{ExtraArgs: k.Etcd.ExtraArgs}, []string{"/etc/kubernetes/pki/etcd", "/var/lib/etcd"}},
	} {
		pod := newPodFiles("spec.kubernetes."+c.key, c.program, c.mounted, c.ExtraVolumes)
		for i, a := range c.ExtraArgs {
			at := index(pod.at+".extraArgs", i)
			switch {
			case slices.Contains(removedFlags[c.key], a.Name):
				v.failf(at, "remove it", "--%s has been removed from %s, which fails to start with an unknown flag", a.Name, c.program)
			case a.Name == "enable-admission-plugins":
				v.admissionPlugins(at+".value", a.Value)
			case a.Name == "service-node-port-range":
				v.nodePortRange(at+".value", a.Value)
			case a.Name == "oidc-issuer-url":
				v.issuer(at+".value", a.Value)
			case a.Name == "tls-sni-cert-key":
				files, _, _ := strings.Cut(a.Value, ":") // domains follow
				for file := range strings.SplitSeq(files, ",") {
					v.inputFile(at+".value", a.Name, file, pod)
				}
			case slices.Contains(outputFlags, a.Name):
				v.outputFile(at+".value", a, pod)
			case slices.Contains(inputFlags, a.Name) && a.Value != "", fileFlag.MatchString(a.Name) && path.IsAbs(a.Value):
				v.inputFile(at+".value", a.Name, a.Value, pod)
			default:
				v.flagValue(at+".value", a, c.program)
			}
		}
		v.volumeTypes(pod.at, c.ExtraVolumes)
	}
	v.authorizationModes()
	v.etcdTiming()
}

// podFiles describes the host paths that a component's pod can see.
type podFiles struct {
	at, program             string
	byMountPath, byHostPath map[string]ExtraVolume
	volumePaths             map[string]string // the extra volumes in the cluster file, by name
}

func newPodFiles(at, program string, mounted []string, volumes []ExtraVolume) podFiles {
	p := podFiles{at, program, map[string]ExtraVolume{}, map[string]ExtraVolume{}, map[string]string{}}
	for _, dir := range mounted {
		p.byMountPath[dir] = ExtraVolume{HostPath: dir, MountPath: dir}
	}
	for i, x := range volumes {
		x.MountPath, x.HostPath = path.Clean(x.MountPath), path.Clean(x.HostPath)
		p.byMountPath[x.MountPath], p.byHostPath[x.HostPath], p.volumePaths[x.Name] = x, x, index(at+".extraVolumes", i)
	}
	return p
}

// volumeOf returns the innermost volume that contains a file, and the rest of the file's path.
func volumeOf(volumes map[string]ExtraVolume, file string) (x ExtraVolume, rest string, ok bool) {
	const pathMax = 4096
	file = path.Clean(file)
	for dir := file; len(dir) > 1 && len(dir) < pathMax; dir = path.Dir(dir) {
		if x, ok := volumes[dir]; ok && (dir == file || !strings.HasPrefix(x.PathType, "File")) {
			return x, file[len(dir):], true
		}
	}
	return ExtraVolume{}, "", false
}

// mountHint is the edit that lets the component see a file, by mounting hostPath if necessary.
func (p podFiles) mountHint(file, hostPath, options string) string {
	if x, rest, ok := volumeOf(p.byHostPath, file); ok {
		return fmt.Sprintf("use %q; volume %s is mounted at %s", x.MountPath+rest, x.Name, abbreviate(x.MountPath))
	}
	if p.program == "etcd" {
		dir := map[bool]string{true: "/etc/kubernetes/pki/etcd", false: "/var/lib/etcd"}[file == hostPath]
		return fmt.Sprintf("use %q; etcd has no extraVolumes, so the file must be in that directory on the servers", path.Join(dir, path.Base(file)))
	}
	if !path.IsAbs(file) {
		file = path.Join("/etc/kubernetes", path.Clean("/"+file))
		if _, _, mounted := volumeOf(p.byMountPath, file); mounted {
			return fmt.Sprintf("use %q", file)
		}
		if x, rest, ok := volumeOf(p.byHostPath, file); ok {
			return fmt.Sprintf("use %q", x.MountPath+rest)
		}
		return fmt.Sprintf("use %q and %s", file, p.mountHint(file, file, options))
	}
	n := len(p.volumePaths)
	for p.volumePaths["extra-"+strconv.Itoa(n)] != "" {
		n++
	}
	return fmt.Sprintf("set %s.extraVolumes[%d]: {name: extra-%d, hostPath: %q, mountPath: %[4]q, %s}", p.at, len(p.volumePaths), n, path.Clean(hostPath), options)
}

func (v *validator) inputFile(at, flag, file string, pod podFiles) {
	absolute := path.Join("/", file) // the components run in the root directory
	x, rest, ok := volumeOf(pod.byMountPath, absolute)
	switch {
	case !ok && below(absolute, imageDirs) != "":
	case !ok && !slices.Contains(inputFlags, flag):
		v.warnf(at, pod.mountHint(file, file, "readOnly: true, pathType: File"), "--%s appears to name the file %q, but no volume mounts it in the pod, so %s cannot read it", flag, abbreviate(file), pod.program)
	case !ok:
		v.failf(at, pod.mountHint(file, file, "readOnly: true, pathType: File"), "--%s names %q, but no volume mounts that file in the pod, so %s cannot start", flag, abbreviate(file), pod.program)
	case below(x.HostPath+rest, volatile) != "":
		v.warnf(at, "use a file that is in a persistent directory of the server image", "--%s needs %q on the server, but that directory is empty after a reboot, so %s cannot start until something creates the file", flag, abbreviate(x.HostPath+rest), pod.program)
	}
}

func (v *validator) outputFile(at string, a ExtraArg, pod podFiles) {
	for file := range strings.SplitSeq(a.Value, ",") {
		if !path.IsAbs(file) || strings.HasPrefix(file, "/dev/") {
			continue // standard output
		}
		x, _, ok := volumeOf(pod.byMountPath, file)
		switch {
		case !ok:
			v.warnf(at, pod.mountHint(file, path.Dir(file), "pathType: DirectoryOrCreate"), "--%s names %q, but no volume mounts that file in the pod, so the log is lost when %s restarts", a.Name, abbreviate(file), pod.program)
		case x.ReadOnly:
			v.failf(at, "remove "+pod.volumePaths[x.Name]+".readOnly", "--%s names %q, but its volume is read-only, so %s cannot start", a.Name, abbreviate(file), pod.program)
		}
	}
}

// volumeTypes finds files that are mounted as directories.
func (v *validator) volumeTypes(at string, volumes []ExtraVolume) {
	extensions := []string{".yaml", ".yml", ".json", ".conf", ".kubeconfig", ".csv", ".pem", ".crt", ".key"}
	for i, x := range volumes {
		if strings.HasPrefix(x.PathType, "Directory") && slices.Contains(extensions, path.Ext(x.HostPath)) {
			v.warnf(index(at+".extraVolumes", i)+".pathType", "use File", "%q appears to be a file, which cannot be mounted as %s", abbreviate(x.HostPath), x.PathType)
		}
	}
}

func (v *validator) admissionPlugins(at, list string) {
	plugins := strings.Split(list, ",")
	removed := func(name string) bool { return name == "PodSecurityPolicy" || name == "SecurityContextDeny" }
	if i := slices.IndexFunc(plugins, removed); i >= 0 {
		name := plugins[i]
		v.failf(at, "use "+strconv.Quote(strings.Join(slices.DeleteFunc(plugins, removed), ",")), "admission plugin %s has been removed from kube-apiserver, which fails to start with an unknown plugin", name)
	}
}

// nodePortRange checks a range of the form FIRST-LAST.
func (v *validator) nodePortRange(at, value string) {
	const hint = "use 30000-32767"
	var first, last int
	if _, err := fmt.Sscanf(value, "%d-%d", &first, &last); err != nil {
		return
	}
	if first > last || last > 65535 {
		v.failf(at, hint, "%d-%d is not a valid port range, so kube-apiserver cannot start", first, last)
		return
	}
	var taken []string
	highest := 0
	for _, l := range v.Spec.Listeners() {
		if l.PortRange != NodePorts && l.At != AtLoopback && int(l.First) <= last && first <= int(l.Last) {
			taken, highest = append(taken, fmt.Sprintf("%d (%s)", l.First, l.Program)), int(l.Last)
		}
	}
	if len(taken) == 0 {
		return
	}
	narrower := hint
	if highest < last {
		narrower = fmt.Sprintf("use %d-%d", highest+1, last)
	}
	v.warnf(at, narrower, "%d-%d includes ports that the servers use: %s; a Service that is assigned such a port takes over its traffic", first, last, strings.Join(slices.Compact(taken), ", "))
}
