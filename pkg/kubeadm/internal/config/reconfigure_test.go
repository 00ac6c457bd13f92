package config

import "testing"

func TestConfigMapValue(t *testing.T) {
	const objects = "---\nkind: ServiceAccount\n---\nkind: ConfigMap\ndata:\n  config.conf: |-\n    mode: nftables\n"
	for version, messages := range map[string]string{
		"v1.36": "",
		"v1.37": `[patches] Reading patches from path "/tmp/patches"
[patches] Found the following patch files: [kubeletconfiguration0+strategic.yaml]
`,
	} {
		if got, err := ConfigMapValue([]byte(messages+objects), "config.conf"); err != nil || string(got) != "mode: nftables" {
			t.Errorf("the output of kubeadm %s is read as %q, %v", version, got, err)
		}
	}
}
