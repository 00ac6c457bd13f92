// Package recovery restores etcd. Controller carries out this server's part of a decided restore: it
// restores the data, builds a control plane around it or rejoins it, and reconciles the settings that
// the snapshot rewound. The package also repairs a single member whose data is lost or has diverged,
// and keeps the list of members on disk for when the directory is gone.
package recovery
