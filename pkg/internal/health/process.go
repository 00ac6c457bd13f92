package health

import (
	"bytes"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
)

// activity is what the kernel says about a program that is not responding.
type activity int

const (
	absent  activity = iota // no such process is visible
	working                 // it has used CPU time since the last sample, or is waiting for a CPU
	idle                    // it has done neither: it is frozen, deadlocked or blocked on a disk
	stopped                 // by a signal or a debugger
)

// overloadPerCPU is the load average per CPU above which timeouts say little about a program.
const overloadPerCPU = 8

// process samples the processes that have a name and share this network namespace. The namespace
// excludes the control planes of other clusters that run in pods.
type process struct {
	name  string
	dirs  []string // in /proc; remembered because a search reads a file of every process
	ticks uint64
}

func (p *process) sample() activity {
	found := p.read()
	if found == absent {
		p.find()
		found = p.read()
	}
	return found
}

func (p *process) find() {
	p.dirs = nil
	// Unlike ns/net, the files in net identify the namespace without the right to trace the process.
	own, err := os.Stat("/proc/self/net/dev")
	if err != nil {
		return
	}
	all, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range all {
		if name, _ := os.ReadFile(dir + "/comm"); string(name) != p.name+"\n" {
			continue
		}
		if other, err := os.Stat(dir + "/net/dev"); err == nil && os.SameFile(own, other) {
			p.dirs = append(p.dirs, dir)
		}
	}
}

func (p *process) read() activity {
	found, total := absent, uint64(0)
	for _, dir := range p.dirs {
		switch state, ticks := readStat(dir); state {
		case "", "Z", "X":
		case "T", "t":
			return stopped
		default:
			found, total = idle, total+ticks
		}
	}
	if found == idle && (total != p.ticks || p.runnable()) {
		found = working
	}
	p.ticks = total
	return found
}

func (p *process) runnable() bool {
	for _, dir := range p.dirs {
		threads, _ := filepath.Glob(dir + "/task/*") // the pattern is valid
		for _, thread := range threads {
			if state, _ := readStat(thread); state == "R" {
				return true
			}
		}
	}
	return false
}

// readStat returns the state and the CPU time of a process or thread (proc_pid_stat(5)). The state
// is empty if it has exited.
func readStat(dir string) (state string, ticks uint64) {
	data, _ := os.ReadFile(dir + "/stat")
	fields := strings.Fields(string(data[bytes.LastIndexByte(data, ')')+1:]))
	if len(fields) < 13 {
		return "", 0
	}
	user, _ := strconv.ParseUint(fields[11], 10, 64)
	system, _ := strconv.ParseUint(fields[12], 10, 64)
	return fields[0], user + system
}

func overloaded() bool {
	data, _ := os.ReadFile("/proc/loadavg")
	return exceedsCPUs(string(data), runtime.NumCPU())
}

// exceedsCPUs also counts the threads that are runnable now, because the average lags behind a burst.
// They count half, as short peaks are normal.
func exceedsCPUs(loadavg string, cpus int) bool {
	fields := strings.Fields(loadavg)
	if len(fields) < 4 {
		return false
	}
	runnable, _, _ := strings.Cut(fields[3], "/")
	average, _ := strconv.ParseFloat(fields[0], 64)
	now, _ := strconv.ParseFloat(runnable, 64)
	return max(average, now/2) > float64(overloadPerCPU*cpus)
}

// Starved reports whether overload explains a timeout: this server is overloaded, and each of the
// programs is running and has not been stopped.
func Starved(programs ...string) bool {
	if !overloaded() {
		return false
	}
	for _, name := range programs {
		if a := (&process{name: name}).sample(); a == absent || a == stopped {
			return false
		}
	}
	return true
}
