package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/cluster"
	"github.com/mustermetal/muster/pkg/device"
	"github.com/mustermetal/muster/pkg/input"
	"github.com/mustermetal/muster/pkg/layout"
	"github.com/mustermetal/muster/pkg/machine"
	"github.com/mustermetal/muster/pkg/metadata"
	"github.com/mustermetal/muster/pkg/plan"
	"github.com/mustermetal/muster/pkg/shape"
)

const metadataHelp = `bootstrap metadata shows this server's metadata: the documents that were read and their sources,
the values added from spec.static and the kernel, the node name, and any missing fields.
It queries the platform once, without retrying. BGP passwords are redacted.

The platform and URL are taken from this server's cluster file, unless you set them with flags.
--file reads a document from disk instead, and omits the values that the kernel would provide.
For platforms with several documents (ec2, openstack, hetzner, nocloud), FILE is a directory
that contains the documents under their original names.

Usage: bootstrap metadata [--platform NAME] [--url URL] [--file FILE] [-o json]

Examples:
  bootstrap metadata                      # show this server's metadata and its sources
  bootstrap metadata --platform auto      # detect the platform of any machine
  bootstrap metadata --platform packet --file metadata.json
  bootstrap metadata --platform openstack --file /mnt/openstack/latest -o json

Exit codes: 0 success, 1 the metadata is incomplete, describes another server or yields no valid
node name, 64 usage error, 65 invalid document, 69 the metadata service is unreachable, 77 not
root, 78 invalid cluster file.
`

// metadataOptions are the flags of the command.
type metadataOptions struct{ config, platform, url, document string }

var metadataCommand = cli.Command{
	Name: "metadata", Help: metadataHelp,
	Summary: "show this server's metadata and node name",
	Flags: func(set *flag.FlagSet) cli.Run {
		var o metadataOptions
		set.StringVar(&o.config, "config", layout.ClusterFile, "this server's cluster `file`")
		set.StringVar(&o.platform, "platform", "", "the `platform` (default: from the cluster file)")
		set.StringVar(&o.url, "url", "", "the base `URL` of the metadata service (default: from the cluster file)")
		set.StringVar(&o.document, "file", "", "read this `file` or directory instead of the platform's documents")
		set.String("o", "text", "the output `format`: text or json")
		return o.run
	},
}

func (o *metadataOptions) run(ctx context.Context, s cli.Streams, _ []string) error {
	spec, err := metadataSpec(o.config, o.platform != "")
	if err != nil {
		return err
	}
	if o.platform != "" {
		spec.Platform = o.platform
	}
	if o.url != "" {
		spec.MetadataSource.URL = o.url
	}
	this := machine.This()
	if d, err := storedDevice(layout.Device); err == nil {
		if o.platform == "" { // one that was named is found out anew
			this.Last = d.Platform
		}
		if machine.IsMember() {
			this.Member = &d
		}
	}
	f, err := findMetadata(ctx, spec, o.document, this)
	if err != nil {
		return err
	}
	if require := spec.MetadataSource.RequireBGP; require != nil && *require && len(f.Device.BGPNeighbors) == 0 {
		f.Missing = append(f.Missing, "BGP neighbours")
	}
	node, unfit := nodeOf(spec, f, this.Member != nil)
	if err := printFinding(s, f, node); err != nil {
		return err
	}
	if len(f.Missing) > 0 {
		missing := fmt.Errorf("incomplete metadata: missing %s", strings.Join(f.Missing, ", "))
		if unfit != nil {
			return fmt.Errorf("%w; %w", missing, unfit)
		}
		return missing
	}
	return unfit
}

// nodeOf is the name that the server's node will have, or why it cannot become one.
func nodeOf(spec cluster.Spec, f metadata.Finding, member bool) (string, error) {
	if f.Device.Hostname == "" {
		return "", nil // it is missing
	}
	name, err := device.NodeName(f.Device.Hostname)
	if err != nil {
		return "", fmt.Errorf("this server has no valid node name: %w (rename the server, or set a hostname in spec.static)", err)
	}
	if len(f.Missing) == 0 && !member && len(spec.Kubernetes.ServiceSubnets) > 0 { // else there is no cluster file
		_, err = plan.NodeFor(cluster.Cluster{Spec: spec}, f.Device, netip.Addr{})
	}
	return name, err
}

// metadataSpec is what the cluster file says; where there is none a platform that
// was named suffices.
func metadataSpec(config string, named bool) (cluster.Spec, error) {
	_, err := os.Stat(config)
	if errors.Is(err, fs.ErrNotExist) && (named || config == layout.ClusterFile) {
		return cluster.Spec{Platform: cluster.PlatformAuto}, nil
	}
	c, err := readEffective(config)
	return c.Spec, err
}

// findMetadata reads the platform, or the document in its place.
func findMetadata(ctx context.Context, spec cluster.Spec, document string, this metadata.Machine) (metadata.Finding, error) {
	if document != "" {
		docs, err := readDocuments(spec.Platform, document)
		if err != nil {
			return metadata.Finding{}, err
		}
		f, err := metadata.Conclude(spec, spec.Platform, docs, []string{document})
		if err != nil {
			err = cli.Exit(cli.Data, err)
		}
		return f, err
	}
	reader, err := metadata.NewReader(spec, this)
	if err != nil {
		return metadata.Finding{}, cli.Exit(cli.Usage, err)
	}
	f, err := reader.Read(ctx)
	if errors.Is(err, metadata.ErrNoAnswer) {
		err = cli.Exit(cli.Unavailable, err)
	}
	return f, err
}

// readDocuments reads a file as the first document of a platform, or a directory as
// all of them.
func readDocuments(platform, path string) (shape.Documents, error) {
	s, ok := shape.Of(platform)
	if !ok {
		var names []string
		for _, s := range shape.All {
			names = append(names, s.Name)
		}
		return nil, cli.Exit(cli.Usage, fmt.Errorf("--file requires --platform to be one of %s, got %q", strings.Join(names, ", "), platform))
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, cli.Exit(cli.Data, fmt.Errorf("--file: %w", err))
	}
	docs := shape.Documents{}
	if !info.IsDir() {
		docs[s.Documents[0]], err = input.ReadFile(path, input.MaxDocument)
	} else {
		docs, err = readDirectory(s, path)
	}
	if err != nil {
		return nil, cli.Exit(cli.Data, fmt.Errorf("--file: %w", err))
	}
	if at := deeper(docs, s.Documents[0]); at != "" {
		return nil, cli.Exit(cli.Data, fmt.Errorf("--file %s does not contain %s; use this directory instead: %s", path, s.Documents[0], filepath.Join(path, at)))
	}
	return docs, nil
}

// maxEntries stops the search of a directory that is not a seed or a config drive.
const maxEntries = 10_000

// readDirectory lists every file, but reads only the platform's documents: a seed disk also has the agent.
func readDirectory(s shape.Shape, dir string) (shape.Documents, error) {
	docs, entries := shape.Documents{}, 0
	read := input.Shared("all metadata documents", input.MaxIncluded)
	return docs, filepath.WalkDir(dir, func(file string, entry fs.DirEntry, err error) error {
		if entries++; entries > maxEntries {
			return fmt.Errorf("%s %w of %d entries; specify the directory that contains %s", dir, input.ErrTooLarge, maxEntries, s.Documents[0])
		}
		if err != nil || entry.IsDir() {
			return err
		}
		name, err := filepath.Rel(dir, file)
		name = filepath.ToSlash(name)
		docs[name] = nil
		if err == nil && (s.Name == cluster.PlatformEC2 || slices.Contains(s.Documents, name)) { // EC2 has a file for each value
			docs[name], err = read(file)
		}
		return err
	})
}

// deeper is the directory that has a document where it is not among the first ones, as
// with a drive and its releases of the format: the last of them.
func deeper(docs shape.Documents, document string) string {
	at := ""
	for name := range docs {
		if name == document {
			return ""
		}
		if filepath.Base(name) == document {
			at = max(at, filepath.Dir(name))
		}
	}
	return at
}

// hidden stands for a password.
const hidden = "(not shown)"

func printFinding(s cli.Streams, f metadata.Finding, node string) error {
	f.Device.BGPNeighbors = slices.Clone(f.Device.BGPNeighbors)
	for i := range f.Device.BGPNeighbors {
		if n := &f.Device.BGPNeighbors[i]; n.MD5 != "" {
			n.MD5 = hidden
		}
	}
	if s.JSON {
		return s.WriteJSON(struct {
			metadata.Finding
			// Node is the name of the server's node.
			Node string `json:"node,omitempty"`
		}{f, node})
	}
	table := tabwriter.NewWriter(s.Out, 0, 0, 3, ' ', 0)
	line := func(what, value string) {
		if value != "" {
			fmt.Fprintf(table, "%s\t%s\n", what, value)
		}
	}
	d := f.Device
	line("platform", strings.TrimSuffix(f.Platform+": "+f.Why, ": "))
	line("read from", strings.Join(f.From, ", "))
	line("id", d.ID)
	line("hostname", d.Hostname)
	line("node name", cmp.Or(node, "none"))
	line("tags", strings.Join(d.Tags, ", "))
	for _, a := range d.Addresses {
		line("address", describeAddress(a))
	}
	for _, e := range d.ElasticIPs {
		line("Elastic IP", e.String())
	}
	for _, n := range d.BGPNeighbors {
		line("BGP", describeNeighbor(n))
	}
	line("switch", d.Switch)
	line("MACs", strings.Join(d.MACs, ", "))
	line("events URL", d.EventsURL)
	for _, note := range f.Notes {
		line("note", note)
	}
	line("missing", strings.Join(f.Missing, ", "))
	return table.Flush()
}

func describeAddress(a device.Address) string {
	text := a.Prefix.String() + ", private"
	if a.Public {
		text = a.Prefix.String() + ", public"
	}
	if a.Gateway.IsValid() {
		text += ", gateway " + a.Gateway.String()
	}
	if a.Block.IsValid() {
		text += ", block " + a.Block.String()
	}
	return text
}

func describeNeighbor(n device.Neighbor) string {
	text := fmt.Sprintf("AS %d to AS %d at %s", n.CustomerAS, n.PeerAS, joinAddrs(n.PeerIPs))
	if n.CustomerIP.IsValid() {
		text += ", from " + n.CustomerIP.String()
	}
	if n.Multihop {
		text += ", multihop"
	}
	if n.MD5 != "" {
		text += ", password " + n.MD5
	}
	return text
}

func joinAddrs(addrs []netip.Addr) string {
	texts := make([]string, len(addrs))
	for i, a := range addrs {
		texts[i] = a.String()
	}
	return strings.Join(texts, " and ")
}
