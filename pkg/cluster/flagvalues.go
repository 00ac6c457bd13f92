package cluster

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/input"
)

// durationFlag matches flags that take a length of time. None of them accepts days or weeks.
var durationFlag = regexp.MustCompile(`-(ttl|timeout|period|duration|interval|expiration|deadline|backoff|delay|stabilization|retention)$`)

// flagValue checks the values that a component rejects when it parses its flags.
func (v *validator) flagValue(at string, a ExtraArg, program string) {
	switch {
	case a.Name == "tls-min-version" && a.Value != "":
		versions := []string{"VersionTLS10", "VersionTLS11", "VersionTLS12", "VersionTLS13"}
		if program == "etcd" {
			versions = []string{"TLS1.2", "TLS1.3"}
		}
		if !slices.Contains(versions, a.Value) {
			meant := versions[len(versions)-2]
			if strings.HasSuffix(a.Value, "3") {
				meant = versions[len(versions)-1]
			}
			v.failf(at, "use "+meant, "%q is not one of %s, so %s cannot start", abbreviate(a.Value), strings.Join(versions, ", "), program)
		}
	case program == "etcd" && (a.Name == "heartbeat-interval" || a.Name == "election-timeout"):
		if _, err := strconv.ParseUint(a.Value, 0, 64); err != nil {
			hint := "remove " + parent(at)
			if d, err := input.Duration(a.Value); err == nil && d >= time.Millisecond {
				hint = fmt.Sprintf("use %d", d.Milliseconds())
			}
			v.failf(at, hint, "--%s must be a number of milliseconds without a unit, or etcd cannot start", a.Name)
		}
	case durationFlag.MatchString(a.Name):
		_, unreadable := time.ParseDuration(a.Value)
		if d, err := input.Duration(a.Value); err == nil && unreadable != nil {
			v.failf(at, "use "+strings.Replace(d.String(), "h0m0s", "h", 1), "%s accepts only units such as s, m and h, so it cannot start with %q", program, abbreviate(a.Value))
		}
	}
}

// lastArg returns the index and the value of the last argument with a name, or -1.
func lastArg(args []ExtraArg, name string) (int, string) {
	for i, a := range slices.Backward(args) {
		if a.Name == name {
			return i, a.Value
		}
	}
	return -1, ""
}

// authorizationModes checks that each mode has the file that configures it.
func (v *validator) authorizationModes() {
	args := v.Spec.Kubernetes.APIServer.ExtraArgs
	i, modes := lastArg(args, "authorization-mode")
	for _, m := range [][2]string{{"Webhook", "authorization-webhook-config-file"}, {"ABAC", "authorization-policy-file"}} {
		if _, file := lastArg(args, m[1]); file == "" && containsAll(modes, m[0]) {
			v.failf(index("spec.kubernetes.apiServer.extraArgs", i)+".value", "use "+strconv.Quote(strings.Join(without(modes, m[0]), ","))+"; to keep the mode, add that flag and mount its file",
				"mode %s requires --%s, so kube-apiserver cannot start", m[0], m[1])
		}
	}
}

// etcdTiming applies the limits of etcd 3.6.8, server/embed/config.go.
func (v *validator) etcdTiming() {
	const at, longest = "spec.kubernetes.etcd.extraArgs", 50_000
	read := func(name string, standard uint64) (int, uint64) {
		i, text := lastArg(v.Spec.Kubernetes.Etcd.ExtraArgs, name)
		if n, err := strconv.ParseUint(text, 0, 64); err == nil {
			return i, n
		} else if i >= 0 {
			return i, 0 // flagValue reports it
		}
		return i, standard
	}
	h, heartbeat := read("heartbeat-interval", 100)
	e, election := read("election-timeout", 1000)
	switch {
	case heartbeat == 0 || election == 0:
	case election > longest:
		v.failf(index(at, e)+".value", fmt.Sprint("use ", longest), "the election timeout exceeds %d ms, so etcd cannot start", longest)
	case heartbeat > election/5:
		path, hint := index(at, h)+".value", fmt.Sprint("use ", max(election/10, 1))
		if fits := heartbeat <= longest/10; fits && e >= 0 {
			path, hint = index(at, e)+".value", fmt.Sprint("use ", 10*heartbeat)
		} else if fits {
			hint += fmt.Sprintf(", or set %s: {name: election-timeout, value: \"%d\"}", index(at, len(v.Spec.Kubernetes.Etcd.ExtraArgs)), 10*heartbeat)
		}
		v.failf(path, hint, "the election timeout (%d ms) is less than five times the heartbeat interval (%d ms), so etcd cannot start", election, heartbeat)
	}
}
