package main

import (
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/mustermetal/muster/pkg/cli"
	"github.com/mustermetal/muster/pkg/machine"
)

const netFirewallHelp = `bootstrap net firewall prints the rules and counters of the nftables table inet muster, as the
kernel holds them. The output has the format of nft list table, but nft need not be installed.
If another program added an expression that muster does not use, it is shown raw, in brackets.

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
				fmt.Fprintf(s.Err, "bootstrap net firewall: the table inet %s does not exist; bootstrap net status shows whether it should\n", machine.FirewallTable)
			}
			_, err = io.WriteString(s.Out, table)
			return err
		}
	},
}
