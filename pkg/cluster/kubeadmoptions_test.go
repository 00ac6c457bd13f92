package cluster

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// in is a good file with a line more under kubernetes.
func in(line string) []byte {
	return []byte(strings.Replace(good, "  kubernetes:\n", "  kubernetes:\n    "+line+"\n", 1))
}

// What would keep the first control plane from starting is an error, and what muster cannot
// judge a warning.
func TestKubeadmOptions(t *testing.T) {
	for line, want := range map[string]string{
		`certSANs: [api.example.net, "*.example.net", 10.0.0.5]`:                                                       "",
		`certSANs: ["https://x"]`:                                                                                      `error: certSANs[0]: "https://x" is not a valid DNS name or IP address`,
		`imageRepository: mirror.example.net:5000/k8s/core`:                                                            "",
		`imageRepository: ftp://mirror.example.net`:                                                                    `error: imageRepository: "ftp://mirror.example.net" is not a valid image repository: must not have a scheme, a tag or a trailing slash`,
		`apiServer: {extraArgs: [{name: profiling, value: false}]}`:                                                    `warning: apiServer.extraArgs[0]: --profiling is passed to kube-apiserver without validation`,
		`apiServer: {extraArgs: [{name: v=4, value: ""}]}`:                                                             `error: apiServer.extraArgs[0].name: "v=4" is not a valid flag name`,
		`apiServer: {extraArgs: [{name: bind-address, value: "::"}]}`:                                                  `error: apiServer.extraArgs[0]: --bind-address is managed by muster or kubeadm and cannot be overridden`,
		"encryptSecrets: true\n    apiServer: {extraArgs: [{name: encryption-provider-config, value: /etc/kms.yaml}]}": `error: apiServer.extraArgs[0]: --encryption-provider-config is managed by muster or kubeadm and cannot be overridden`,
		`apiServer: {extraArgs: [{name: authorization-mode, value: "RBAC"}]}`:                                          `error: apiServer.extraArgs[0].value: "RBAC" must include Node and RBAC, or servers cannot join`,
		`apiServer: {extraArgs: [{name: enable-admission-plugins, value: "PodNodeSelector"}]}`:                         `error: apiServer.extraArgs[0].value: "PodNodeSelector" must include NodeRestriction, which kubeadm enables to prevent workers from modifying other nodes`,
		`apiServer: {extraArgs: [{name: disable-admission-plugins, value: "ServiceAccount,NodeRestriction"}]}`:         `error: apiServer.extraArgs[0].value: NodeRestriction is enabled by kubeadm, and the API server fails to start if a plugin is both enabled and disabled`,
		`apiServer: {extraArgs: [{name: service-node-port-range, value: 20000-32767}]}`:                                `warning: apiServer.extraArgs[0]: muster's firewall only protects NodePorts 30000 to 32767`,
		`controllerManager: {extraArgs: [{name: cluster-cidr, value: 10.0.0.0/8}]}`:                                    `error: controllerManager.extraArgs[0]: --cluster-cidr is managed by muster or kubeadm and cannot be overridden`,
		`scheduler: {extraArgs: [{name: bind-address, value: 0.0.0.0}]}`:                                               `warning: scheduler.extraArgs[0]: --bind-address is passed to kube-scheduler without validation`,
		`etcd: {extraArgs: [{name: data-dir, value: /data}]}`:                                                          `error: etcd.extraArgs[0]: --data-dir is managed by muster or kubeadm and cannot be overridden`,
		`etcd: {extraVolumes: []}`:                                                                                     `error: etcd.extraVolumes: unknown key`,
		`apiServer: {extraVolumes: [{name: a, hostPath: /etc/a, mountPath: /etc/a, pathType: File}]}`:                  "",
		`apiServer: {extraVolumes: [{name: k8s-certs, hostPath: /a/b, mountPath: /a}]}`:                                `error: apiServer.extraVolumes[0].name: volume name "k8s-certs" is reserved by kubeadm`,
		`apiServer: {extraVolumes: [{name: a, hostPath: a, mountPath: /a}]}`:                                           `error: apiServer.extraVolumes[0].hostPath: "a" must be the absolute path of a file or directory`,
		`apiServer: {extraVolumes: [{name: a, hostPath: /a, mountPath: /etc/kubernetes}]}`:                             `error: apiServer.extraVolumes[0].mountPath: /etc/kubernetes would hide the cluster's certificates from the component`,
		`apiServer: {extraVolumes: [{name: a, hostPath: /run/a, mountPath: /a, pathType: Directory}]}`:                 `error: apiServer.extraVolumes[0].hostPath: /run/a does not persist across reboots, and the component cannot start without it`,
		`apiServer: {extraVolumes: [{name: a, hostPath: /etc/ca.pem, mountPath: /etc/ssl/certs/ca.pem}]}`:              `warning: apiServer.extraVolumes[0].mountPath: /etc/ssl/certs/ca.pem must also exist on the servers, or the component fails to start because kubeadm mounts /etc/ssl/certs read-only`,
		`scheduler: {extraVolumes: [{name: a, hostPath: /etc/ca.pem, mountPath: /etc/ssl/certs/ca.pem}]}`:              "",
		`featureGates: {KubeletInUserNamespace: true}`:                                                                 "",
		`featureGates: {KubeletInUserNamespaces: true}`:                                                                `warning: featureGates.KubeletInUserNamespaces: unknown feature gate; Kubernetes components fail to start if they do not recognise it`,
		`featureGates: {SidecarContainers: false}`:                                                                     `error: featureGates.SidecarContainers: is locked to true since Kubernetes 1.33; components fail to start with any other value`,
		`featureGates: {SidecarContainers: true}`:                                                                      `warning: featureGates.SidecarContainers: is locked to true since Kubernetes 1.33`,
		`audit: {policy: {apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None, resources: [{group: "", resources: [events]}], namespaces: [""]}, {level: Metadata}]}}`: "",
		`audit: {maxAge: 7}`: "error: audit.policy.rules: is missing",
		`audit: {maxAge: 0, policy: {rules: [{level: None}]}}`:                                                                           "error: audit.maxAge: must be greater than 0",
		`audit: {policy: {rules: [{level: All}]}}`:                                                                                       `error: audit.policy.rules[0].level: unsupported value "All"`,
		`audit: {policy: {rules: [{level: None}], omitStages: [Received]}}`:                                                              `error: audit.policy.omitStages[0]: "Received" is not a valid audit stage`,
		`audit: {log: audit.log, policy: {rules: [{level: Metadata}]}}`:                                                                  `error: audit.log: "audit.log" must be the absolute path of a file in a log directory`,
		`audit: {policy: {rules: [{level: None, nonResourceURLs: [healthz]}]}}`:                                                          `error: audit.policy.rules[0].nonResourceURLs[0]: "healthz" must begin with / and may contain * only at the end`,
		`oidc: {issuer: "https://login.example.net", clientID: kubernetes, requiredClaims: {admin: true}}`:                               "",
		`oidc: {issuer: "http://login.example.net", clientID: kubernetes}`:                                                               `error: oidc.issuer: "http://login.example.net" must be an https URL with no credentials, query or fragment`,
		`oidc: {issuer: "https://login.example.net"}`:                                                                                    "error: oidc.clientID: is missing",
		`oidc: {issuer: "https://login.example.net", clientID: a, groupsClaim: groups}`:                                                  `warning: oidc.groupsClaim: any user in a provider group named system:masters becomes a cluster administrator`,
		`oidc: {issuer: "https://login.example.net", clientID: a, ca: /etc/ca.crt}`:                                                      "error: oidc.ca: is not a valid PEM certificate",
		`oidc: {issuer: "https://login.example.net", clientID: a, ca: "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n"}`: "error: oidc.ca: is not a valid PEM certificate",
	} {
		c, problems := parseAndFollow(t, in(line))
		var got []string
		for _, p := range problems {
			if path, ours := strings.CutPrefix(p.Path, "spec.kubernetes."); ours {
				got = append(got, string(p.Severity)+": "+path+": "+p.Message)
			}
		}
		if text := strings.Join(got, "\n"); text != want {
			t.Errorf("%s:\n%s\nexpected\n%s", line, text, want)
		}
		if Err(problems) != nil {
			continue
		}
		data, err := Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		again, _ := Parse("again.yaml", data)
		if diff := cmp.Diff(c, again, equal); diff != "" {
			t.Errorf("%s: read again (-first +second):\n%s", line, diff)
		}
	}
}
