// Package status reports the state of this server and of the cluster. Reporter answers bootstrap
// status. Monitor runs the checks and the diagnosis, shows the first problem on the console, and
// records the timeline. NodeWatcher follows this server's Node, sets the Ready phase, and registers
// the Node again if it was deleted.
package status
