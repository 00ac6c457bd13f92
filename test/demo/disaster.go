package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mustermetal/muster/test/rig"
)

// disaster leaves the demo with one control plane, or powers the others on again.
func disaster(ctx context.Context, dir string) error {
	r, err := open(dir)
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(r.Servers(), func(s *rig.Server) bool { return s.Name == "cp1" || !strings.HasPrefix(s.Name, "cp") })
	if len(others) == 0 {
		return errors.New("this demo has one control plane; make demo starts three")
	}
	off := slices.ContainsFunc(others, func(s *rig.Server) bool { return !s.Running() })
	var names []string
	for _, s := range others {
		if names = append(names, s.Name); !off {
			err = errors.Join(err, s.PowerLoss(ctx))
		} else if !s.Running() {
			err = errors.Join(err, s.Boot(ctx))
		}
	}
	switch {
	case err != nil:
		return err
	case off:
		fmt.Printf("%s boot with their old disks. Watch them with bootstrap status, in make shell NAME=cp1.\nIt shows errors for about two minutes. They are back when all are ready and no line says PROBLEM.\n", strings.Join(names, " and "))
	default:
		fmt.Printf(`%s have lost their power. kubectl gets no answer; the web server still answers.
Pretend that they are gone for good, and type:
  make shell NAME=cp1
  bootstrap status
  bootstrap restore
  bootstrap restore --confirm-dead %s --yes
  kubectl get nodes
  exit
Then make disaster again powers them on: they learn of the restore, and join anew.
`, strings.Join(names, " and "), strings.Join(names, ","))
	}
	return nil
}
