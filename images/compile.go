package images

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// compilerFlags trade a little run time for compile time: no inlining, and no debug
// information, which the linker would drop. The standard library keeps its defaults, so
// that it is fast and is shared with muster's own programs in Go's build cache.
var compilerFlags = []string{"-gcflags=all=-l -dwarf=false", "-gcflags=std="}

// compile builds the programs of components that share a module into bin. One go build
// for all of them keeps every core busy while a program is linked.
func (b *builder) compile(ctx context.Context, list []component, bin string, flags ...string) error {
	var names, tags []string
	ldflags, programs := "-s -w", map[string]string{}
	for _, c := range list {
		names, tags = append(names, c.name), append(tags, c.tags...)
		maps.Copy(programs, c.programs)
		for _, stamp := range c.stamps {
			ldflags += " -X " + stamp
		}
	}
	dir, packages := filepath.Join(b.source, list[0].path()), slices.Sorted(maps.Values(programs))
	flags = slices.Concat(flags, compilerFlags, []string{"-tags", strings.Join(tags, ",")})
	out := filepath.Join(filepath.Dir(bin), "out")
	err := step(ctx, b.cache.log, "downloading and compiling "+strings.Join(names, ", "), func(ctx context.Context) error {
		defer b.screen.Show("")
		work, err := b.outstanding(ctx, dir, slices.Concat(flags, packages))
		if err != nil {
			return err
		}
		cmd := b.goCommand(ctx, dir, "build", slices.Concat(flags, []string{"-v", "-p", strconv.Itoa(jobs()), "-ldflags", ldflags, "-o", out + "/"}, packages)...)
		return b.cache.runLogged("compile-"+list[0].dir, cmd, func(log io.Writer) { cmd.Stderr = newMeter(b.screen, log, work) })
	})
	if err != nil {
		return err
	}
	for name, pkg := range programs {
		dest := filepath.Join(bin, name)
		if err := os.MkdirAll(filepath.Dir(dest), 0o755); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(out, builtName(pkg)), dest); err != nil {
			return err
		}
	}
	return os.Remove(out)
}

// jobs is how many compilers and linkers fit on this machine: each may take 2 GiB.
func jobs() int {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // fails only for a bad pointer
	return min(runtime.GOMAXPROCS(0), max(2, int(info.Totalram*uint64(info.Unit)>>31)))
}

// outstanding downloads the sources and returns the cost of each package that is not in
// Go's build cache.
func (b *builder) outstanding(ctx context.Context, dir string, args []string) (map[string]int64, error) {
	cmd := b.goCommand(ctx, dir, "list", append([]string{"-deps", "-json=ImportPath,Name,Dir,GoFiles,Stale,Deps"}, args...)...)
	// The go command downloads as many modules at once as it has processors.
	cmd.Env = append(cmd.Env, "GOMAXPROCS=8")
	var listed bytes.Buffer
	if err := b.cache.runLogged("download-"+filepath.Base(dir), cmd, func(log io.Writer) { cmd.Stdout, cmd.Stderr = &listed, log }); err != nil {
		return nil, err
	}
	work := map[string]int64{}
	for d := json.NewDecoder(&listed); ; {
		var p struct {
			ImportPath, Name, Dir string
			GoFiles, Deps         []string
			Stale                 bool
		}
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			return work, nil
		} else if err != nil {
			return nil, fmt.Errorf("reading the output of go list: %w", err)
		}
		if !p.Stale {
			continue
		}
		var size int64
		for _, name := range p.GoFiles {
			info, err := os.Stat(filepath.Join(p.Dir, name))
			if err != nil {
				return nil, err
			}
			size += info.Size()
		}
		work[p.ImportPath] = cost(size, len(p.Deps), p.Name == "main")
	}
}

// builtName is what `go build` calls a package's program: the last element of
// its path that is not a major version.
func builtName(pkg string) string {
	elements := strings.Split(pkg, "/")
	last := elements[len(elements)-1]
	if len(last) > 1 && last[0] == 'v' && strings.Trim(last[1:], "0123456789") == "" {
		return elements[len(elements)-2]
	}
	return last
}

// goCommand is go build or go list in dir, for the servers' platform.
func (b *builder) goCommand(ctx context.Context, dir, verb string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", append([]string{verb, "-mod=readonly", "-buildvcs=false", "-trimpath"}, args...)...)
	cmd.Dir = dir
	// The caller may have set flags for the agent's sysroot; none fits here. The compiler
	// collects garbage less often, within a limit for each of its processes.
	cmd.Env = withEnv("CGO_ENABLED=0", "GOFLAGS=", "GOOS=linux", "GOARCH="+b.arch, "GOWORK=off", "GOGC=400", "GOMEMLIMIT=2GiB")
	return cmd
}

// moduleDir is where the source of a component lies.
func (b *builder) moduleDir(ctx context.Context, c component) (string, error) {
	download := exec.CommandContext(ctx, "go", "mod", "download", "-json", c.module)
	download.Dir, download.Env = filepath.Join(b.source, c.path()), withEnv("GOFLAGS=", "GOWORK=off")
	out, err := download.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", strings.Join(download.Args, " "), err, out)
	}
	var module struct{ Dir string }
	err = json.Unmarshal(out, &module)
	return module.Dir, err
}
