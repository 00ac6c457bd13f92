// Package etcdrestore restores etcd. Controller performs this server's part of an approved restore: it
// restores the data, builds a control plane around it or rejoins it, and reconciles the settings that
// the snapshot rewound. The package also repairs a single member whose data is lost or has diverged,
// and stores the member list on disk for use when the directory is unavailable.
package etcdrestore
