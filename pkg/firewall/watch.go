package firewall

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// groupNFTables is NFNLGRP_NFTABLES (uapi/linux/netfilter/nfnetlink.h).
const groupNFTables = 7

// watchKernel calls changed after every change of muster's table until ctx ends or
// the event socket fails.
func watchKernel(ctx context.Context, changed func()) error {
	s, err := nl.Subscribe(unix.NETLINK_NETFILTER, groupNFTables)
	if err != nil {
		return fmt.Errorf("subscribing to nftables events: %w", err)
	}
	defer context.AfterFunc(ctx, s.Close)()
	defer s.Close()
	changed() // what happened before the subscription
	for {
		messages, from, err := s.Receive()
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, unix.ENOBUFS): // kube-proxy writes much at once
			changed()
			continue
		case err != nil:
			return fmt.Errorf("receiving nftables events: %w", err)
		case from.Pid != nl.PidKernel:
			continue // another process may send to our socket
		}
		for _, m := range messages {
			if names(m.Data) {
				changed()
			}
		}
	}
}

// names says whether an event is about muster's table. Events about tables, chains,
// rules and sets begin with struct nfgenmsg (4 bytes) and the table's name as an
// attribute; where another attribute holds these bytes, a look too many is made.
func names(data []byte) bool {
	return bytes.Contains(data, append([]byte(Table), 0))
}
