package cluster

// Component configures a control plane component on all control plane nodes. Field names and
// values match kubeadm's ClusterConfiguration.
type Component struct {
	// ExtraArgs are flags to pass in addition to those set by kubeadm and muster, such as --v=4 or
	// {name: v, value: 4}. Flags that muster manages are rejected, with an error that explains how they
	// are set.
	ExtraArgs []ExtraArg `yaml:"extraArgs,omitempty"`
	// ExtraVolumes are host files and directories to mount in the component's pod.
	ExtraVolumes []ExtraVolume `yaml:"extraVolumes,omitempty"`
}

// EtcdOptions configures etcd on all control plane nodes.
type EtcdOptions struct {
	// ExtraArgs are flags to pass in addition to those set by kubeadm, such as {name:
	// quota-backend-bytes, value: 8589934592}.
	ExtraArgs []ExtraArg `yaml:"extraArgs,omitempty"`
}

// ExtraArg is a command-line flag.
type ExtraArg struct {
	// Name is the flag name. A name can be repeated if the component supports it.
	Name string `yaml:"name" required:"true" example:"v"`
	// Value is the flag value. Quotes are optional.
	Value string `yaml:"value" required:"true" text:"any" example:"4"`
}

// ExtraVolume is a host path that is mounted in a component's pod.
type ExtraVolume struct {
	// Name is the name of the volume in the pod. Must be unique in the list.
	Name string `yaml:"name" required:"true" example:"webhook"`
	// HostPath is the path on the server. Files must be included in the server image, because the
	// first control plane needs them at startup.
	HostPath string `yaml:"hostPath" required:"true" example:"/etc/webhook"`
	// MountPath is the path inside the container.
	MountPath string `yaml:"mountPath" required:"true" example:"/etc/webhook"`
	// ReadOnly mounts the volume read-only.
	ReadOnly bool `yaml:"readOnly,omitempty"`
	// PathType is the required type of hostPath. For `DirectoryOrCreate` and `FileOrCreate`, the
	// kubelet creates the path if it does not exist.
	PathType string `yaml:"pathType,omitempty" allowed:"DirectoryOrCreate Directory FileOrCreate File Socket"`
}

// Audit configures API server audit logging. Audit logging is disabled unless a policy is set.
type Audit struct {
	Policy AuditPolicy `yaml:"policy,omitempty"`
	// Log is the path of the audit log on each control plane. Default:
	// /var/log/kubernetes/audit.log.
	Log string `yaml:"log,omitempty" example:"/var/log/kubernetes/audit.log"`
	// MaxAge is the number of days to retain old log files. Default: 30.
	MaxAge int `yaml:"maxAge,omitempty" example:"30"`
	// MaxBackups is the number of old log files to retain. Default: 10.
	MaxBackups int `yaml:"maxBackups,omitempty" example:"10"`
	// MaxSize is the size in megabytes at which the log file is rotated. Default: 100.
	MaxSize int `yaml:"maxSize,omitempty" example:"100"`
}

// AuditPolicy is a Kubernetes audit policy. Policies from the "Auditing" page of the
// Kubernetes documentation can be copied unchanged; `metadata` is ignored. The first rule that
// matches a request applies.
type AuditPolicy struct {
	// APIVersion is the API version of the policy. Optional.
	APIVersion string `yaml:"apiVersion,omitempty" allowed:"audit.k8s.io/v1"`
	// Kind is the kind of the policy object. Optional.
	Kind string `yaml:"kind,omitempty" allowed:"Policy"`
	// Rules are the audit rules, evaluated in order.
	Rules []AuditRule `yaml:"rules,omitempty"`
	// OmitStages lists the request stages for which no events are logged.
	OmitStages []string `yaml:"omitStages,omitempty" example:"[RequestReceived]"`
	// OmitManagedFields omits managedFields from logged objects.
	OmitManagedFields bool `yaml:"omitManagedFields,omitempty"`
}

// AuditRule sets the audit level for matching requests. A rule without conditions matches all
// requests.
type AuditRule struct {
	// Level is the audit level at which matching requests are logged.
	Level string `yaml:"level" required:"true" allowed:"None Metadata Request RequestResponse"`
	// Users are the user names that the rule applies to.
	Users []string `yaml:"users,omitempty"`
	// UserGroups are the user groups that the rule applies to.
	UserGroups []string `yaml:"userGroups,omitempty"`
	// Verbs are the verbs that the rule applies to, such as get, create and delete.
	Verbs []string `yaml:"verbs,omitempty"`
	// Resources are the resources that the rule applies to.
	Resources []AuditResource `yaml:"resources,omitempty"`
	// Namespaces are the namespaces that the rule applies to. The empty string "" matches
	// cluster-scoped resources.
	Namespaces []string `yaml:"namespaces,omitempty" text:"any"`
	// NonResourceURLs are the URL paths that the rule applies to, such as /healthz*.
	NonResourceURLs []string `yaml:"nonResourceURLs,omitempty"`
	// OmitStages lists the stages to omit for matching requests, in addition to the policy's
	// omitStages.
	OmitStages []string `yaml:"omitStages,omitempty" example:"[RequestReceived]"`
	// OmitManagedFields overrides the policy's omitManagedFields for matching requests.
	OmitManagedFields *bool `yaml:"omitManagedFields,omitempty"`
}

// AuditResource selects resources in an API group.
type AuditResource struct {
	// Group is the name of the API group. If empty or unset, the core API group is used.
	Group string `yaml:"group,omitempty" text:"any" example:"apps"`
	// Resources are the resources to match, such as secrets or pods/log. An empty list matches all
	// resources in the group.
	Resources []string `yaml:"resources,omitempty"`
	// ResourceNames are the object names to match.
	ResourceNames []string `yaml:"resourceNames,omitempty"`
}

// OIDC configures user authentication with tokens from an OpenID Connect provider. Use
// RoleBindings to grant permissions to these users.
type OIDC struct {
	// Issuer is the provider's URL. Must match the iss claim of the tokens.
	Issuer string `yaml:"issuer,omitempty" example:"https://login.example.net"`
	// ClientID is the cluster's client ID at the provider. Must match the aud claim of the tokens.
	ClientID string `yaml:"clientID,omitempty" example:"kubernetes"`
	// UsernameClaim is the claim to use as the user name. Default: sub.
	UsernameClaim string `yaml:"usernameClaim,omitempty" example:"email"`
	// UsernamePrefix is the prefix added to user names. Use "-" to disable the prefix. Default: the
	// issuer followed by #, or no prefix if `usernameClaim` is `email`.
	UsernamePrefix string `yaml:"usernamePrefix,omitempty" example:"\"oidc:\""`
	// GroupsClaim is the claim to use as the user's groups. If unset, no groups are read from the
	// token.
	GroupsClaim string `yaml:"groupsClaim,omitempty" example:"groups"`
	// GroupsPrefix is the prefix added to group names.
	GroupsPrefix string `yaml:"groupsPrefix,omitempty" example:"\"oidc:\""`
	// RequiredClaims are claims that must be present in a token, with their required values.
	RequiredClaims map[string]string `yaml:"requiredClaims,omitempty" text:"any" example:"{hd: example.net}"`
	// CA is the PEM-encoded certificate of the CA that signed the provider's certificate. Default:
	// the CAs trusted by the API server image.
	CA string `yaml:"ca,omitempty" example:"|"`
}
