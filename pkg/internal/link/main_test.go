package link

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"testing"

	"github.com/mustermetal/muster/test/lan"
)

func TestMain(m *testing.M) {
	for role, run := range map[string]func(dir string) error{asProcess: processMain, asAPI: apiMain} {
		if dir := os.Getenv(role); dir != "" {
			if err := run(dir); err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			return
		}
	}
	// The tests mostly wait for timers. The priority stands in for the unit's CPUWeight.
	flag.Set("test.parallel", "12")
	runtime.GOMAXPROCS(8) // starting a program blocks a processor
	threads, _ := os.ReadDir("/proc/self/task")
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		syscall.Setpriority(syscall.PRIO_PROCESS, id, -10)
	}
	os.Exit(m.Run())
}

func processMain(dir string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	log := slog.New(slog.NewTextHandler(os.Stderr, nil))
	return Run(ctx, Options{
		PlanFile: dir + "/link.json", Socket: dir + "/link.sock", Worked: dir + "/worked", Log: log,
		Notify: func(state string) { log.Info("notify", "state", state) },
	})
}

// apiMain serves /readyz. SIGUSR1 silences etcd, and SIGUSR2 ends the silence.
func apiMain(dir string) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1, syscall.SIGUSR2)
	if err := os.WriteFile("/proc/self/comm", []byte("kube-apiserver"), 0); err != nil {
		return err
	}
	host, err := lan.Here()
	if err != nil {
		return err
	}
	api, err := host.StartAPI(dir + "/ca.crt")
	for err == nil {
		api.EtcdSilent.Store(<-signals == syscall.SIGUSR1)
	}
	return err
}
