// Package elasticip keeps a control plane's Elastic IPs on lo while its API server is healthy. It
// withdraws them when the API server fails, during upkeep and when the server leaves, and installs
// kube-vip if the spec selects it. Package routing configures the speaker that announces them.
// Elastic IPs with `via: link` belong to package onlink.
package elasticip
