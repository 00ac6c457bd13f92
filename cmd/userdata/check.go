package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/mustermetal/muster/cmd/internal/specsize"
	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/election"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/userdata"
)

var checkCommand = cli.Command{
	Name: "check", Args: "[-f FILE] [--lock FILE] [--join] [--limit SIZE] [-o text|json]", Words: cli.Any,
	Summary: "validate a cluster file and summarise the cluster",
	Help: `Validates a cluster file. Each problem is printed to stderr as
FILE:LINE:COL: PATH: MESSAGE (HINT), with its position marked in the source line.
Warnings do not prevent the file from being used.
If there are no errors, a summary is printed: servers, quorum, addresses and user-data size.

Use --join if the cluster has already formed. In that case, the file can specify more
control planes than founding servers.

Examples:
  userdata check -f clusters/k8s-bgp/cluster.yaml
  userdata check -f - -o json < cluster.yaml
  userdata check --limit nocloud         # no size limit: the user-data is on a disk

Exit codes: 0 no errors, 1 a file cannot be read, 64 usage error, 65 the cluster file
or lock file is invalid or missing.
`,
	Flags: func(set *flag.FlagSet) cli.Run {
		file := fileFlag(set)
		lock := lockFlag(set)
		join := set.Bool("join", false, "validate the file for an existing cluster, as used by bootstrap apply and render --join")
		limit := limitFlag(set)
		set.String("o", "text", "the output `format`: text or json")
		return func(_ context.Context, s cli.Streams, names []string) error {
			named, err := file(names)
			if err != nil {
				return err
			}
			platform, err := limited(*limit)
			if err != nil {
				return err
			}
			return check(s, named, *lock, *join, platform)
		}
	},
}

// fileFlag declares -f. What it returns says which cluster file is meant, by the words
// that are no flags: compilers take their file so, and people try it.
func fileFlag(set *flag.FlagSet) func(names []string) (string, error) {
	file := set.String("f", "cluster.yaml", "the cluster `file`, or - for standard input; -f may be omitted")
	return func(names []string) (string, error) {
		if len(names) == 0 {
			return *file, nil
		}
		set.Visit(func(f *flag.Flag) {
			if f.Name == "f" {
				names = append([]string{*file}, names...)
			}
		})
		if len(names) > 1 {
			return "", cli.Exit(cli.Usage, fmt.Errorf("unexpected argument %q: expected one cluster file, and %q was already given", names[1], names[0]))
		}
		return names[0], nil
	}
}

// load reads a cluster file, with its lock file when there is one. Problems are
// for the caller to show. formed: it is for a cluster that has formed.
func load(s cli.Streams, file, lockFile string, formed bool) (cluster.Cluster, []cluster.Problem, error) {
	name, data, err := readCluster(s, file)
	if err != nil {
		return cluster.Cluster{}, nil, err
	}
	return parseBeside(file, lockFile, name, data, formed)
}

// loadForServers is load for a file that servers will run, whose spec the directory must store.
func loadForServers(s cli.Streams, file, lockFile string, formed bool) (cluster.Cluster, []cluster.Problem, error) {
	c, problems, err := load(s, file, lockFile, formed)
	if err == nil && cluster.Err(problems) == nil {
		problems = append(problems, specsize.Check(displayName(file), c)...)
	}
	return c, problems, err
}

func displayName(file string) string {
	if file == "-" {
		return "<stdin>"
	}
	return file
}

// parseBeside parses a cluster file with what lies beside it.
func parseBeside(file, lockFile, name string, data []byte, formed bool) (cluster.Cluster, []cluster.Problem, error) {
	lock, found, problems, err := loadLock(file, lockFile)
	if err != nil {
		return cluster.Cluster{}, nil, err
	}
	beside := besides(file)
	beside.Formed = formed
	if found && cluster.Err(problems) == nil {
		beside.Lock = &lock
	}
	c, more := cluster.ParseBeside(name, data, beside)
	return c, append(problems, more...), nil
}

// besides reads what a cluster file names from where it is; that of standard input is here.
func besides(file string) cluster.Beside {
	return cluster.Beside{Read: input.Included(file)}
}

// readCluster reads a cluster file, and says what it is called.
func readCluster(s cli.Streams, file string) (string, []byte, error) {
	name := displayName(file)
	var data []byte
	var err error
	if file == "-" {
		if data, err = input.Read(name, s.In, input.MaxDocument); err == nil {
			err = input.CheckValues(name, data)
		}
	} else {
		data, err = input.ReadDocument(file)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = cli.Exit(cli.Data, fmt.Errorf("%s does not exist; specify the cluster file with -f, or create one with userdata init NAME", file))
	}
	return name, data, err
}

// show prints problems with their lines and says how many of them are errors.
func show(w io.Writer, problems []cluster.Problem) (errs int) {
	for _, p := range problems {
		fmt.Fprintf(w, "%s\n%s", p, p.Excerpt())
		if p.Severity == cluster.SeverityError {
			errs++
		}
	}
	return errs
}

// summary is what a good cluster file comes to.
type summary struct {
	Name          string           `json:"name"`
	Servers       int              `json:"servers"`
	ControlPlanes int              `json:"controlPlanes"`
	Electors      int              `json:"electors"`                // N: servers that vote
	Quorum        int              `json:"quorum"`                  // q
	MayBeAbsent   int              `json:"mayBeAbsent"`             // N - q
	MayBeFaulty   int              `json:"mayBeFaulty"`             // 2q - N - 1: wiped and surplus servers
	Bytes         int              `json:"bytes"`                   // of the user-data
	Limit         int              `json:"limit"`                   // of the platform
	AgentURLs     int              `json:"agentURLs"`               // 0: servers do not download it
	AgentPinned   []string         `json:"agentPinned"`             // architectures with a sha256
	Locked        int              `json:"locked"`                  // artifacts that servers install by the lock file; 0: none
	Kubernetes    string           `json:"kubernetes"`              // version
	Endpoint      string           `json:"endpoint"`                // empty: the first control plane's own address
	Announced     bool             `json:"announced"`               // by the control planes
	PodRanges     []string         `json:"podRanges"`               //
	ServiceRanges []string         `json:"serviceRange"`            //
	PodNetwork    string           `json:"podNetwork,omitempty"`    // that muster installs
	Join          string           `json:"join,omitempty"`          // CA of the cluster that servers with this file join
	EndpointVia   string           `json:"endpointVia,omitempty"`   // bgp, link, local or external
	NodeAddress   string           `json:"nodeAddress,omitempty"`   // public, if the servers use their public addresses
	PodEncryption string           `json:"podEncryption,omitempty"` // wireguard
	NetworkPolicy bool             `json:"networkPolicy,omitempty"` // muster installs kube-network-policies
	Addresses     []addressHolders `json:"addresses,omitempty"`     // Elastic IPs and pools
	formed        bool
	agentFrom     string
	endpointHost  string // the server that the endpoint points to
	idle          bool   // no server runs ordinary pods
}

func flannelPolicies(enforced bool) string {
	if enforced {
		return "NetworkPolicies are enforced"
	}
	return "NetworkPolicies are not enforced without network.networkPolicy.enforce"
}

// summarise renders the user-data with secrets of zeros, for its size.
func summarise(c cluster.Cluster, platform userdata.Platform) (summary, error) {
	secret, err := cluster.NewSecret(bytes.NewReader(make([]byte, 64)))
	if err != nil {
		return summary{}, err
	}
	c.Secret = secret
	if len(c.Spec.PacketAPIs()) > 0 {
		const likely = 32 // characters of a token
		c.APIToken = cluster.Secret(strings.Repeat("0", likely))
	}
	data, err := userdata.Render(c, userdata.Options{Platform: platform})
	if err != nil {
		return summary{}, err
	}
	e := election.FromSpec(c.Spec)
	s := summary{
		Name: c.Metadata.Name, Servers: c.Spec.Servers.Expect, ControlPlanes: c.Spec.Servers.ControlPlanes,
		Electors: e.N, Quorum: e.Q, MayBeAbsent: e.N - e.Q, MayBeFaulty: 2*e.Q - e.N - 1,
		Bytes: len(data), Limit: platform.Holds(), AgentURLs: len(c.Spec.Agent.URLs), AgentPinned: []string{}, Locked: len(c.Lock),
		Kubernetes: c.Spec.Kubernetes.Version, Endpoint: c.Spec.Kubernetes.Endpoint.Address,
		agentFrom: c.Spec.Agent.From,
		idle:      c.Spec.Servers.Expect == c.Spec.Servers.ControlPlanes && c.Spec.Servers.Workloads != cluster.WorkloadsAll,
		Announced: c.Spec.Network.BGP.HoldsControlPlanes(), PodNetwork: c.Spec.Network.PodNetwork, Join: c.Spec.Join.CA,
	}
	servers, err := describedServers(c.Spec)
	if err != nil {
		return summary{}, err
	}
	s.EndpointVia, s.NodeAddress, s.PodEncryption = endpointVia(c.Spec), c.Spec.Network.NodeAddress, c.Spec.Network.PodEncryption
	s.NetworkPolicy = c.Spec.Network.RunsPolicyEnforcer()
	s.Announced, s.Addresses = s.Announced || s.EndpointVia == cluster.ViaLink, holdersOf(c.Spec.Network, servers)
	s.endpointHost = cmp.Or(c.Spec.EndpointServer(), onlyAnnouncer(c.Spec), onlyHolder(c.Spec, s.Addresses))
	for arch := range c.Spec.Agent.SHA256 {
		s.AgentPinned = append(s.AgentPinned, arch)
	}
	slices.Sort(s.AgentPinned)
	for _, p := range c.Spec.Kubernetes.PodSubnets {
		s.PodRanges = append(s.PodRanges, p.String())
	}
	for _, p := range c.Spec.Kubernetes.ServiceSubnets {
		s.ServiceRanges = append(s.ServiceRanges, p.String())
	}
	return s, nil
}

func check(s cli.Streams, file, lockFile string, formed bool, platform userdata.Platform) error {
	c, problems, err := loadForServers(s, file, lockFile, formed)
	if err != nil {
		return err
	}
	formed = formed || c.Spec.Join.CA != ""
	var sum *summary
	if cluster.Err(problems) == nil {
		made, err := summarise(c, platform)
		var size *userdata.SizeError
		if errors.As(err, &size) {
			const hint = "userdata check measures only the default format; if you render another format, run userdata check --limit nocloud"
			problems = append(problems, cluster.Problem{File: displayName(file), Line: 1, Col: 1, Message: size.Error(), Hint: hint, Severity: cluster.SeverityError})
		} else if err != nil {
			return err
		} else {
			made.formed = formed
			sum = &made
		}
	}
	errs := show(s.Err, problems)
	if s.JSON {
		if problems == nil {
			problems = []cluster.Problem{}
		}
		if err := s.WriteJSON(struct {
			Problems []cluster.Problem `json:"problems"`
			Summary  *summary          `json:"summary,omitempty"`
		}{problems, sum}); err != nil {
			return err
		}
	} else if sum != nil {
		if _, err := io.WriteString(s.Out, sum.String()); err != nil {
			return err
		}
	}
	if errs > 0 {
		return errReported
	}
	return nil
}

const publicServers = "use their public addresses; the firewall admits only members"

// String is the summary for people.
func (s summary) String() string {
	var b strings.Builder
	line := func(key, format string, args ...any) {
		fmt.Fprintf(&b, "%-*s "+format+"\n", append([]any{max(11, len(s.Name)), key}, args...)...)
	}
	if s.formed {
		line(s.Name, "%s", sizeOnceFormed(s.Servers, s.ControlPlanes))
	} else {
		line(s.Name, "%s: %s, %s", count(s.Servers, "server"), count(s.ControlPlanes, "control plane"), count(s.Servers-s.ControlPlanes, "worker"))
		if s.idle {
			line("", "workloads stay Pending until a worker joins; to run them on control planes, set servers.workloads: all")
		}
		line("quorum", "%d of %d must agree; %s may be absent while the cluster forms", s.Quorum, s.Electors, count(s.MayBeAbsent, "server"))
		if s.MayBeFaulty > 0 {
			line("", "tolerates up to %s without a split brain", count(s.MayBeFaulty, "wiped or surplus server"))
		} else {
			line("", "one wiped or surplus server could cause a split brain")
		}
	}
	if s.Join != "" {
		line("join", "servers configured with this file join the cluster with CA %s", s.Join)
	}
	line("kubernetes", "%s, pods %s, services %s", s.Kubernetes, strings.Join(s.PodRanges, " "), strings.Join(s.ServiceRanges, " "))
	if s.NodeAddress == cluster.AddressPublic {
		line("servers", publicServers)
	}
	switch {
	case s.PodEncryption != "":
		line("network", "flannel, encrypted with WireGuard; %s", flannelPolicies(s.NetworkPolicy))
	case s.PodNetwork == cluster.PodNetworkFlannel:
		line("network", "flannel; %s", flannelPolicies(s.NetworkPolicy))
	case s.PodNetwork == cluster.PodNetworkCalico:
		line("network", "calico, with NetworkPolicy support")
	}
	switch {
	case s.Endpoint == "":
		line("endpoint", "the control plane's %s address", cmp.Or(s.NodeAddress, cluster.AddressPrivate))
	case s.endpointHost != "":
		line("endpoint", "%s, on server %s only (no failover)", s.Endpoint, s.endpointHost)
	case s.EndpointVia == viaLocal:
		line("endpoint", "%s, a cluster-local name for all control planes", s.Endpoint)
	case s.EndpointVia == cluster.ViaLink:
		line("endpoint", "%s, held by one control plane at a time", s.Endpoint)
	case s.EndpointVia == cluster.ViaBGP:
		line("endpoint", "%s, announced by the control planes", s.Endpoint)
	default:
		line("endpoint", "%s, managed externally (for example, by a load balancer)", s.Endpoint)
	}
	if key := "addresses"; !onlyBGP(s.Addresses) {
		for _, h := range s.Addresses {
			line(key, "%s", h.sentence())
			key = ""
		}
	}
	switch {
	case s.AgentURLs > 0:
		line("agent", "downloaded from %s, pinned for %s", count(s.AgentURLs, "URL"), strings.Join(s.AgentPinned, " and "))
	case len(s.AgentPinned) > 0:
		line("agent", "no download URL: must be provided by userdata serve, an ISO or the server image; pinned for %s", strings.Join(s.AgentPinned, " and "))
	case s.agentFrom == cluster.AgentFromRelease || s.agentFrom == cluster.AgentFromLocal:
		line("agent", "not pinned yet (run userdata lock)")
	default:
		line("agent", "not downloaded: must be in the image")
	}
	if s.Locked > 0 {
		line("lock", "%s, installed if missing from the image", count(s.Locked, "artifact"))
	} else {
		line("binaries", "not downloaded: Kubernetes must be in the image (or run userdata lock)")
	}
	if s.Limit == userdata.Unlimited {
		line("user-data", "%d bytes", s.Bytes)
	} else {
		line("user-data", "%d of %d bytes", s.Bytes, s.Limit)
	}
	return b.String()
}

// sizeOnceFormed is the size of a cluster that others may have joined since.
func sizeOnceFormed(founders, controlPlanes int) string {
	return count(founders, "founding server") + ", up to " + count(controlPlanes, "control plane")
}

// count says a number with its noun.
func count(n int, noun string) string {
	switch n {
	case 0:
		return "no " + noun + "s"
	case 1:
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
