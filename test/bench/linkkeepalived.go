package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/mustermetal/muster/test/lan"
)

// keepalivedConf sets no timer, so adverts and the track script run every second. Without the script,
// the address would stay on a server whose API server is dead.
const keepalivedConf = `vrrp_script api {
    script "%s --silent --fail --cacert %s %s"
}
track_file drained {
    file %s
}
vrrp_instance api {
    interface %s
    virtual_router_id 51
    priority %d
    virtual_ipaddress {
        %s
    }
    track_script {
        api
    }
    track_file {
        drained weight -50
    }
}
`

// keepalivedContender gives the server that takes over the default priority, 100, on which its
// timeout depends. A planned move lowers the holder's priority: the holder then serves until it is
// preempted, whereas stopping keepalived removes the address before another server has it.
func keepalivedContender(_ context.Context, r *linkRack) (linkContender, error) {
	curl, err := exec.LookPath("curl")
	if err != nil {
		return linkContender{}, err
	}
	for i, s := range r.servers {
		conf := fmt.Appendf(nil, keepalivedConf, curl, s.file("ca.crt"), lan.ReadyURL, s.file("drained"), lan.Interface, 110-10*i, linkAddress.Addr())
		if err := errors.Join(os.WriteFile(s.file("keepalived.conf"), conf, 0o600), drainKeepalived(s, false)); err != nil {
			return linkContender{}, err
		}
	}
	return linkContender{
		period: time.Second, preferred: r.servers[0], nextCheck: nextReadyz,
		start: func(_ context.Context, s *linkServer) error {
			// As after a boot, there are no PID files.
			run, err := os.MkdirTemp(s.dir, "run")
			if err != nil {
				return err
			}
			return s.exec(nil, "keepalived", "--dont-fork", "--vrrp", "--log-console", "--no-syslog",
				"--use-file", s.file("keepalived.conf"), "--pid", run+"/keepalived.pid", "--vrrp_pid", run+"/vrrp.pid")
		},
		drain: func(_ context.Context, s *linkServer, on bool) error { return drainKeepalived(s, on) },
	}, nil
}

func drainKeepalived(s *linkServer, on bool) error {
	value := "0\n"
	if on {
		value = "1\n"
	}
	return os.WriteFile(s.file("drained"), []byte(value), 0o600)
}
