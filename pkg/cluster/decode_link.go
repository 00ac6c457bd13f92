package cluster

import (
	"reflect"
	"slices"

	"gopkg.in/yaml.v3"
)

// meansLink reports whether a word is what kube-vip, MetalLB or keepalived calls `via: link`.
func meansLink(word string) bool {
	return slices.Contains([]string{"arp", "ndp", "l2", "layer2", "vrrp"}, folded(word))
}

// selectsLink reports whether an unknown key of an Elastic IP or a pool stands for `via: link`,
// as in `mode: layer2` or `arp: true`.
func selectsLink(key string, mapping *yaml.Node, t reflect.Type) bool {
	i := valueIndex(mapping, key)
	if i < 0 || t != reflect.TypeFor[ElasticIP]() && t != reflect.TypeFor[Pool]() {
		return false
	}
	value := mapping.Content[i].Value
	return meansLink(value) || meansLink(key) && value != "false"
}

// virtualIPKey returns the key of t that stands for a key named after virtual IPs, or "".
func virtualIPKey(key string, t reflect.Type) string {
	switch word := folded(key); {
	case t == reflect.TypeFor[ElasticIP]() && (word == "vip" || word == "virtualip"):
		return "address"
	case t == reflect.TypeFor[Network]() && (word == "vips" || word == "virtualips"):
		return "elasticIPs"
	}
	return ""
}

// viaKnown reports whether each `via` could be read. An unreadable one has the default, bgp, but
// errors about missing BGP settings would mislead a user who meant something else.
func (v *validator) viaKnown() bool {
	for i := range v.Spec.Network.ElasticIPs {
		if v.broken[index(elasticIPsKey, i)+".via"] {
			return false
		}
	}
	for i := range v.Spec.Network.LoadBalancer.Pools {
		if v.broken[index(poolsKey, i)+".via"] {
			return false
		}
	}
	return true
}
