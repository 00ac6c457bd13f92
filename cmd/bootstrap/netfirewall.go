package main

import (
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/machine"
)

const netFirewallHelp = `bootstrap net firewall prints the rules and counters of the nftables table inet muster, read
from the kernel. The output has the same format as nft list table, but nft is not required.
Unrecognised expressions that other programs have added are shown in raw form, in brackets.

Usage: bootstrap net firewall

Examples:
  bootstrap net firewall
  bootstrap net firewall | grep drop     # show how many packets were dropped

Exit codes: 0 success (even if there is no table), 1 the table cannot be read, 64 usage error,
77 not root.
`

var netFirewallCommand = cli.Command{
	Name: "firewall", Help: netFirewallHelp, Root: "it reads the nftables table",
	Summary: "print the firewall's rules and counters",
	Flags: func(*flag.FlagSet) cli.Run {
		return func(ctx context.Context, s cli.Streams, _ []string) error {
			table, err := machine.ListFirewall(ctx)
			if err != nil {
				return err
			}
			if table == "" {
				fmt.Fprintf(s.Err, "bootstrap net firewall: the table inet %s does not exist; run bootstrap net status to check whether the firewall is enabled\n", machine.FirewallTable)
			}
			_, err = io.WriteString(s.Out, table)
			return err
		}
	},
}
