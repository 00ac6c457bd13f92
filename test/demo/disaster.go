package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mustermetal/muster/test/rig"
)

// disaster leaves the demo with one control plane, or powers the others on again.
func disaster(ctx context.Context, dir string) error {
	r, err := open(dir)
	if err != nil {
		return err
	}
	planes, _, off := byRole(r)
	if len(off) > 0 {
		if err := boot(ctx, off); err != nil {
			return err
		}
		fmt.Printf("Booting %s with their old disks. Watch them with bootstrap status, in make shell.\nIt shows errors for about two minutes. They are back when all are ready and no line says PROBLEM.\n", names(off, " and "))
		return nil
	}
	if len(planes) < 2 {
		return errors.New("this demo has fewer than two control planes; make demo starts three")
	}
	lost := planes[1:]
	for _, s := range lost {
		if err := s.PowerLoss(ctx); err != nil {
			return err
		}
	}
	fmt.Printf(`%s have lost power. kubectl gets no answer; the web server still answers.
Pretend that they are gone for good, and type:
  make shell NAME=%s
  bootstrap status
  bootstrap restore
  bootstrap restore --confirm-dead %s --yes
  kubectl get nodes
  exit
Run make disaster again to power them on: they learn of the restore, and rejoin.
`, names(lost, " and "), planes[0].Name, names(lost, ","))
	return nil
}

func names(servers []*rig.Server, separator string) string {
	var list []string
	for _, s := range servers {
		list = append(list, s.Name)
	}
	return strings.Join(list, separator)
}
