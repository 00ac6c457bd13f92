package cluster

// ownArgs are arguments that muster or kubeadm set, and why, or where they are to be
// written.
type ownArgs struct{ names, why string }

// kubeadmFiles is the reason for arguments that name files.
const kubeadmFiles = "kubeadm creates these files on every control plane, and muster renews them"

// apiServerArgs are those of the API server.
func apiServerArgs(k Kubernetes) []ownArgs {
	own := append(featureArgs(k), []ownArgs{
		{"advertise-address", "every server advertises its private address"},
		{"bind-address", "the API server must also listen on the Elastic IPs; use network.firewall to restrict access"},
		{"secure-port", "muster, kubeadm and the firewall expect port 6443"},
		{"service-cluster-ip-range", "set spec.kubernetes.serviceSubnets instead"},
		{"anonymous-auth", "muster and the kubelet probe /readyz without a client certificate"},
		{"shutdown-delay-duration", "muster sets it so that routers stop sending traffic to a server before its API server shuts down"},
		{"enable-bootstrap-token-auth", "servers join with bootstrap tokens"},
		{"allow-privileged", "kube-proxy and pod networks need it"},
		{"client-ca-file tls-cert-file tls-private-key-file kubelet-client-certificate kubelet-client-key service-account-key-file service-account-signing-key-file " +
			"requestheader-client-ca-file requestheader-allowed-names proxy-client-cert-file proxy-client-key-file etcd-servers etcd-cafile etcd-certfile etcd-keyfile", kubeadmFiles},
	}...)
	if len(k.Audit.Policy.Rules) > 0 {
		own = append(own, ownArgs{"audit-policy-file audit-log-path audit-log-maxage audit-log-maxbackup audit-log-maxsize", "set spec.kubernetes.audit instead"})
	}
	if k.OIDC.Issuer != "" {
		own = append(own, ownArgs{"authentication-config oidc-issuer-url oidc-client-id oidc-username-claim oidc-username-prefix oidc-groups-claim oidc-groups-prefix " +
			"oidc-required-claim oidc-signing-algs oidc-ca-file", "set spec.kubernetes.oidc instead"})
	}
	if k.EncryptSecrets {
		own = append(own, ownArgs{"encryption-provider-config encryption-provider-config-automatic-reload",
			"this flag is set by spec.kubernetes.encryptSecrets; omit encryptSecrets to use another provider, such as KMS"})
	}
	return own
}

// featureArgs are those of all components but etcd.
func featureArgs(k Kubernetes) []ownArgs {
	if len(k.FeatureGates) == 0 {
		return nil
	}
	return []ownArgs{{"feature-gates", "set spec.kubernetes.featureGates instead, which applies to all components"}}
}

var controllerManagerArgs = []ownArgs{
	{"cluster-cidr allocate-node-cidrs", "muster computes it from spec.kubernetes.podSubnets"},
	{"node-cidr-mask-size node-cidr-mask-size-ipv4 node-cidr-mask-size-ipv6", "spec.kubernetes.nodePrefixLength sets the size of each node's range"},
	{"service-cluster-ip-range", "set spec.kubernetes.serviceSubnets instead"},
	{"cluster-name", "set metadata.name instead"},
	{"flex-volume-plugin-dir", "muster sets it where required"},
	{"kubeconfig authentication-kubeconfig authorization-kubeconfig client-ca-file requestheader-client-ca-file root-ca-file service-account-private-key-file " +
		"cluster-signing-cert-file cluster-signing-key-file", kubeadmFiles},
}

var schedulerArgs = []ownArgs{{"kubeconfig authentication-kubeconfig authorization-kubeconfig", kubeadmFiles}}

var etcdArgs = []ownArgs{
	{"name initial-cluster initial-cluster-state initial-cluster-token initial-advertise-peer-urls advertise-client-urls listen-client-urls listen-peer-urls force-new-cluster",
		"kubeadm sets it separately for each control plane"},
	{"data-dir wal-dir", "muster and kubeadm expect the data in /var/lib/etcd; mount a disk there"},
	{"cert-file key-file trusted-ca-file client-cert-auth peer-cert-file peer-key-file peer-trusted-ca-file peer-client-cert-auth", kubeadmFiles},
}
