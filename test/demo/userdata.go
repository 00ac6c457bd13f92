package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mustermetal/muster/test/rig"
)

// userData runs the commands that a user types, in the demo's directory, and prints each
// with its output.
func userData(ctx context.Context, o options) ([]byte, error) {
	program, err := filepath.Abs(o.userdata)
	if err != nil {
		return nil, err
	}
	var rendered bytes.Buffer
	userdata := func(args ...string) error {
		cmd := exec.CommandContext(ctx, program, args...)
		var said bytes.Buffer
		cmd.Dir, cmd.Stdout, cmd.Stderr = o.dir, &said, &said
		line := "userdata " + strings.Join(args, " ")
		if args[0] == "render" {
			cmd.Stdout, line = &rendered, line+" > user-data"
		}
		fmt.Printf("\n$ %s\n", line)
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s: %w\n%s", line, err, said.String())
		}
		fmt.Print(foldWarnings(said.String()))
		return nil
	}
	fmt.Printf("\n$ cd %s\n", o.dir)
	site := []string{"--servers", strconv.Itoa(o.servers())}
	if o.network == rig.LAN {
		inventory := rig.LANInventory(serverNames(o.servers()))
		if err := os.WriteFile(filepath.Join(o.dir, "servers.csv"), inventory, 0o644); err != nil {
			return nil, err
		}
		fmt.Printf("\n$ cat servers.csv\n%s", inventory)
		site = []string{"--inventory", "servers.csv", "--vip", rig.LANEndpoint.String(), "--pool", rig.LANPoolRange}
	}
	if err := userdata(slices.Concat([]string{"init", "demo"}, site, []string{"--control-planes", strconv.Itoa(o.controlPlanes), "--ssh-key", rig.PublicKey})...); err != nil {
		return nil, err
	}
	if err := edit(filepath.Join(o.dir, "cluster.yaml"), o); err != nil {
		return nil, err
	}
	for _, command := range []string{"check", "render"} {
		if err := userdata(command); err != nil {
			return nil, err
		}
	}
	return rendered.Bytes(), os.WriteFile(filepath.Join(o.dir, "user-data"), rendered.Bytes(), 0o600)
}

// warning matches one with the two lines that point at its place.
var warning = regexp.MustCompile(`(?m)^cluster\.yaml:\d+:\d+: warning: .*\n(?: +\d* \|.*\n)*`)

// foldWarnings counts the warnings: each container setting gets one, and they fill a screen.
func foldWarnings(said string) string {
	n := len(warning.FindAllString(said, -1))
	if n == 0 {
		return said
	}
	return fmt.Sprintf("(%d warnings about the added lines are not shown; to see them, run userdata check in this directory)\n%s", n, warning.ReplaceAllString(said, ""))
}

// edit adapts the cluster file to the rig, and prints the lines that are new.
func edit(path string, o options) error {
	before, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var after []byte
	what := "add the settings that containers need"
	if o.network == rig.LAN {
		after, err = rig.ForContainers(before)
	} else {
		what = "set the demo's addresses and the settings that containers need"
		after, err = rig.Adapt(before, o.servers())
	}
	if err != nil {
		return err
	}
	fmt.Println("\n$ $EDITOR cluster.yaml   #", what)
	old := slices.Collect(strings.Lines(string(before)))
	for line := range strings.Lines(string(after)) {
		if !slices.Contains(old, line) && !strings.HasPrefix(strings.TrimSpace(line), "#") {
			fmt.Print("+", line)
		}
	}
	return os.WriteFile(path, after, 0o644)
}
