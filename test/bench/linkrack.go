package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/mustermetal/muster/test/lan"
)

// linkAddress is the shared address, with the port that the client connects to.
var linkAddress = netip.AddrPortFrom(lan.Addr4(50), 8443)

// linkContender is a program that moves an address between servers.
type linkContender struct {
	period    time.Duration // of its beats and its health checks
	preferred *linkServer   // where the address returns after a repair; nil if it stays where it is

	start     func(context.Context, *linkServer) error                 // starts the program
	nextCheck func(context.Context, *linkServer) error                 // waits for the next health check
	drain     func(_ context.Context, _ *linkServer, on bool) error    // starts or ends a planned move
	apiState  func(_ context.Context, _ *linkServer, alive bool) error // nil if the program checks the API server itself
}

// linkRack is one contender's bridge, with three servers and a client.
type linkRack struct {
	name, dir string
	lan       *lan.LAN
	macs      *lan.MACs
	servers   []*linkServer
	contender linkContender
	cleanups  []func()
}

// linkServer is a namespace with the contender's program and a stand-in for the API server.
type linkServer struct {
	*lan.Host
	dir, log string
	program  *exec.Cmd    // nil unless running
	api      *lan.API     // answers health checks; nil unless running
	listener net.Listener // answers the client; runs whenever api does
}

func newLinkRack(name, dir, logs string) (_ *linkRack, err error) {
	r := &linkRack{name: name, dir: filepath.Join(dir, name)}
	defer func() {
		if err != nil {
			r.close()
		}
	}()
	if r.lan, err = lan.New(); err != nil {
		return nil, err
	}
	r.cleanups = append(r.cleanups, r.lan.Close)
	for _, host := range []string{"cp1", "cp2", "cp3"} {
		s := &linkServer{dir: filepath.Join(r.dir, host), log: filepath.Join(logs, name+"-"+host+".log")}
		if s.Host, err = r.lan.AddHost(host); err != nil {
			return nil, err
		}
		if err := os.MkdirAll(s.dir, 0o700); err != nil {
			return nil, err
		}
		r.servers = append(r.servers, s)
	}
	if r.macs, err = r.lan.WatchMACs(linkAddress.Addr()); err != nil {
		return nil, err
	}
	r.cleanups = append(r.cleanups, r.macs.Stop)
	return r, nil
}

func (r *linkRack) close() {
	for _, s := range r.servers {
		s.kill()
		s.killAPI()
	}
	for _, cleanup := range slices.Backward(r.cleanups) {
		cleanup()
	}
}

func (r *linkRack) inject(ctx context.Context, fault linkFault, s *linkServer) error {
	switch fault {
	case powerLoss:
		// The port goes first, so that nothing that the dying processes send arrives.
		err := s.Unplug()
		s.kill()
		return err
	case frozenProcess:
		return s.signal(syscall.SIGSTOP)
	case deadAPIServer:
		s.killAPI()
		return r.reportAPI(ctx, s, false)
	}
	return r.contender.drain(ctx, s, true)
}

func (r *linkRack) repair(ctx context.Context, fault linkFault, s *linkServer) error {
	switch fault {
	case powerLoss:
		// A server boots without the shared address.
		return errors.Join(s.IP("addr flush to "+linkAddress.Addr().String()), s.Plug(), r.contender.start(ctx, s))
	case frozenProcess:
		return s.signal(syscall.SIGCONT)
	case deadAPIServer:
		return errors.Join(s.startAPI(), r.reportAPI(ctx, s, true))
	}
	return r.contender.drain(ctx, s, false)
}

func (r *linkRack) reportAPI(ctx context.Context, s *linkServer, alive bool) error {
	if r.contender.apiState == nil {
		return nil
	}
	return r.contender.apiState(ctx, s, alive)
}

func (s *linkServer) file(name string) string { return filepath.Join(s.dir, name) }

// exec starts the contender's program in a process group of its own, with only the given environment.
func (s *linkServer) exec(env []string, argv ...string) error {
	log, err := os.OpenFile(s.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = append(env, "PATH="+os.Getenv("PATH"))
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Setpgid: true}
	if err := s.Start(cmd); err != nil {
		return err
	}
	s.program = cmd
	return nil
}

func (s *linkServer) signal(sig syscall.Signal) error {
	return syscall.Kill(-s.program.Process.Pid, sig)
}

func (s *linkServer) kill() {
	if s.program != nil {
		_ = s.signal(syscall.SIGKILL) // it may have exited
		_ = s.program.Wait()
		s.program = nil
	}
}

func (s *linkServer) startAPI() (err error) {
	if s.listener, err = s.Serve(linkAddress.Port()); err != nil {
		return err
	}
	s.api, err = s.StartAPI(s.file("ca.crt"))
	return err
}

func (s *linkServer) killAPI() {
	if s.api != nil {
		s.listener.Close()
		s.api.Kill()
		s.api = nil
	}
}

// nextReadyz waits until the server's API answers its next health check.
func nextReadyz(ctx context.Context, s *linkServer) error {
	select {
	case <-s.api.Checked:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("waiting for a health check on %s: %w", s.Name, context.Cause(ctx))
	}
}
