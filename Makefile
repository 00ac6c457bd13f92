# muster. Go is the one prerequisite; every target installs what else it lacks
# and says so (test/need.sh), builds it once, and keeps it in $(MUSTER_CACHE).

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.ONESHELL:
.SILENT:
.DEFAULT_GOAL := help
.PHONY: help build install dist test fuzz check-race check-scale check-life check-released check-apiserver check-s3 check-packages release-check check-fence check-kubeadm check-pages check-arm64 image-test boot-arm64 e2e conformance check-large crash-table fault-table faults image demo demo-down disaster workstation shell bench bench-gossip lint lab go root network preflight sysroot

ARCH := $(if $(filter aarch64 arm64,$(shell uname -m)),arm64,amd64)
export MUSTER_CACHE := $(abspath $(or $(MUSTER_CACHE),$(or $(XDG_CACHE_HOME),$(HOME)/.cache)/muster))
SYSROOT = $(MUSTER_CACHE)/$(notdir $(shell images/sysroot.sh --cache $(ARCH)))
# Variables and flags that link dqlite in, for the shell.
DQLITE = eval "$$(images/sysroot.sh --env $(SYSROOT) $(ARCH))"
# The linker warns of name look-ups in a static program; netgo does ours.
UNWARN = { grep --line-buffered -vE "^\# .*(\.test|cmd/bootstrap)$$|/ld: .*: in function |warning: Using '[a-z_]*' in statically linked" || true; }
# The commit is stamped where git answers; it refuses a tree of another owner, and
# go build would fail with it.
VCS := $(shell git rev-parse HEAD >/dev/null 2>&1 && echo auto || echo false)
# Programs that reach no C library.
PURE = env CGO_ENABLED=0 GOFLAGS=
# Compilers, linkers and tests are faster when they collect garbage less often.
QUICK = GOGC=400 GOMEMLIMIT=2GiB
# With the flags of bin/userdata, so that their packages are compiled once.
GO_RUN = $(PURE) go run -trimpath

help: ## list the targets
	sed -n 's/^\([a-z0-9-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | awk -F'\t' '{ printf "  make %-14s %s\n", $$1, $$2 }'

build: go sysroot ## build bin/userdata and bin/bootstrap
	[ -e bin/bootstrap ] || echo "make: compiling userdata and bootstrap (the first build takes about 80 s on two cores)" >&2
	mkdir -p bin
	$(PURE) $(QUICK) go build -trimpath -buildvcs=$(VCS) -ldflags '-s -w' -o bin/userdata ./cmd/userdata
	$(DQLITE)
	# grpcnotrace: GoBGP's gRPC otherwise links html/template, whose use of reflection
	# keeps 4 MB of methods that nobody calls. nethttpomithttp2: 0.5 MB; the agent
	# asks and answers in HTTP/1.1, which mirrors and API servers all speak. -l: inlining
	# outside the runtime and cryptography costs 2 MB, and the agent mostly waits.
	$(QUICK) go build -gcflags=all=-l -gcflags={runtime,internal/...,sync/...,math/...,crypto/internal/...,vendor/golang.org/x/crypto/...}= -trimpath -buildvcs=$(VCS) -tags "$$GO_TAGS grpcnotrace nethttpomithttp2" -ldflags "$$GO_LDFLAGS" -o bin/bootstrap ./cmd/bootstrap 2>&1 | $(UNWARN) >&2

install: ## install the binaries from make build, with manual pages and completions: PREFIX=/usr/local DESTDIR=
	DESTDIR="$(DESTDIR)" PREFIX="$(or $(PREFIX),/usr/local)" images/install.sh bin

dist: go ## build a release into dist/, with packages and checksums (CHECK=1: build twice and compare)
	test/need.sh dist
	images/dist.sh $(if $(CHECK),--check) dist

# The packages whose goroutines share most. The race detector makes tests slower: without
# ALL, the large ones run without it only, and the others with it only. Then more packages
# run at once, too, as many tests wait.
RACE := $(addprefix ./pkg/,gossip discovery events rpc identity metadata network firewall)
LARGE := ./pkg/election ./pkg/bootstrap/...
TEST_RACE = env -u CGO_CFLAGS -u CGO_LDFLAGS -u CC GOFLAGS= CGO_ENABLED=1 $(QUICK) go test -race -timeout 20m

test: build ## run go vet and all tests that need no servers (ALL=1: include the long searches)
	test/need.sh test
	[ $$(id -u) = 0 ] || echo "make test: not running as root; skipping tests that need network namespaces or mounts" >&2
	$(DQLITE)
	# Go's linker takes half the time of C's; it calls that one for dqlite alone.
	GOFLAGS=$${GOFLAGS/-linkmode=external /}
	echo "make test: go vet" >&2
	$(QUICK) go vet ./...
	echo "make test: go test" >&2
	$(QUICK) go test $(if $(ALL),-count=1,-short -p $$((2 * $$(nproc)))) -timeout 20m $(if $(ALL),./...,$$(go list ./... | grep -vxF "$$(go list $(RACE))")) 2>&1 | $(UNWARN)
	echo "make test: go test -race" >&2
	$(TEST_RACE) $(if $(ALL),$(LARGE)) $(RACE)

check-race: go ## run the agent's in-memory cluster tests with the race detector
	test/need.sh test
	$(TEST_RACE) ./pkg/bootstrap/...

check-scale: go ## upgrade 100 and 1,000 agents in virtual time, and compare their calls per second
	MUSTER_SCALE=1 $(PURE) $(QUICK) go test -count=1 -v -timeout 60m -run TestCallsGrowLinearly ./pkg/bootstrap

check-life: go ## simulate a cluster's life with random operations and faults (SEEDS=5000; SEED=1: the first one)
	GOGC=400 $(PURE) $(QUICK) go test -count=1 -timeout 4h -run '^TestLife$$' ./pkg/bootstrap -seeds $(or $(SEEDS),5000) -seed $(or $(SEED),1)

check-released: build ## check this tree against the programs, files and Go API of every release
	$(DQLITE)
	go test -timeout 20m ./test/released 2>&1 | $(UNWARN)

check-apiserver: image ## test the speaker manifests and crash-test Service address assignment against a real API server
	MUSTER_COMPONENTS=$$(ls -dt $(MUSTER_CACHE)/components-*/bin | head -n 1) $(PURE) go test -count=1 ./pkg/speakers
	$(PURE) go test -count=1 -timeout 1h ./pkg/loadbalancer -deep

check-s3: go ## test snapshot uploads against a real MinIO server, which verifies signatures
	test/check-s3.sh $(PURE) go test -count=1 -v -run TestMinIO ./pkg/snapshot

check-packages: dist ## check the .deb files from make dist with lintian
	test/need.sh packages
	images/check-packages.sh dist

# The image comes first, because tests skip when its programs are missing; then the short ones.
CHECKS := image lint 'test ALL=1' check-apiserver check-s3 fuzz check-pages check-arm64 check-kubeadm check-packages 'dist CHECK=1' check-fence check-scale check-life bench-gossip bench \
	faults 'faults AGENT=race SHORT=1' 'e2e ALL=1' conformance check-large crash-table image-test boot-arm64

release-check: go ## run all long tests (many hours) and print a summary table (CHECKS="fuzz 'test ALL=1'": only these)
	test/release-check.sh bin/release-check $(CHECKS)

# Package, function and inputs of each fuzz test: some 70 s on two cores. A count,
# because go test calls it a failure now and then when time runs out within an
# input. Their seeds run with every go test.
FUZZ := election/FuzzDecodeState/150000 election/FuzzDecodeMessage/150000 durable/FuzzJudge/40000 shape/FuzzShapes/80000 cluster/FuzzParse/150000 userdata/FuzzParse/60000 discovery/FuzzDevices/40000 discovery/FuzzAnswer/40000

fuzz: go ## fuzz the parsers for external and on-disk input, in parallel
	# Compiled before, so that what they share is not compiled by each of them.
	for package in $(sort $(foreach f,$(FUZZ),$(firstword $(subst /, ,$f)))); do
		$(PURE) go test -c -fuzz . -o /dev/null "./pkg/$$package"
	done
	pids=()
	for f in $(FUZZ); do
		IFS=/ read -r package name inputs <<< "$$f"
		$(PURE) go test -run '^$$' -fuzz "^$$name$$" -fuzztime "$${inputs}x" -fuzzminimizetime 100x -parallel 1 "./pkg/$$package" &
		pids+=($$!)
	done
	failed=0
	for p in "$${pids[@]}"; do wait "$$p" || failed=1; done
	exit $$failed

check-fence: go ## model-check every schedule of the fence, including the large cases
	$(PURE) go test -count=1 -v -timeout 4h -run 'TestFence|TestChecker|TestReductions|TestTally|TestSimulationRestore|TestLearned' ./pkg/election/ -deep | grep --line-buffered -v '^=== RUN'

check-kubeadm: go ## validate the rendered kubeadm configuration with the next Kubernetes version (first run: 4 minutes to compile kubeadm)
	version=$$($(PURE) go -C images/components/kubernetes-next list -m -f '{{.Version}}' k8s.io/kubernetes)
	minor=$${version#v1.}
	stamp=k8s.io/component-base/version
	echo "make check-kubeadm: compiling kubeadm $$version" >&2
	$(PURE) go -C images/components/kubernetes-next build -trimpath -o $(CURDIR)/bin/kubeadm-next \
		-ldflags "-s -w -X $$stamp.gitVersion=$$version -X $$stamp.gitMajor=1 -X $$stamp.gitMinor=$${minor%%.*}" k8s.io/kubernetes/cmd/kubeadm
	MUSTER_KUBEADM=$(CURDIR)/bin/kubeadm-next $(PURE) go test -count=1 -v -run 'TestRealKubeadmValidates|DryRun' ./pkg/kubeadm

image: preflight build ## build the test server image
	test/need.sh e2e
	$(GO_RUN) ./images/recipe --agent bin/bootstrap > bin/image.json

e2e: image ## form real clusters of systemd-nspawn servers and test them (ALL=1: include slow tests; RUN=TestYears: one test)
	MUSTER_E2E=$(if $(ALL),all,1) MUSTER_IMAGE=$(CURDIR)/bin/image.json $(PURE) go test -count=1 -v -p 1 -timeout $(if $(ALL),5h,60m) -run '$(value RUN)' ./test/rig/... ./test/e2e/...

conformance: preflight build ## run Kubernetes' conformance and LoadBalancer tests on five servers (FOCUS=regexp: a subset; RESUME=1: those that have not passed; LIMIT=45m; PROCS=8)
	test/need.sh e2e
	$(GO_RUN) ./test/conformance --focus '$(subst ','\'',$(value FOCUS))' $(if $(RESUME),--resume) $(if $(LIMIT),--limit "$(LIMIT)") $(if $(PROCS),--procs "$(PROCS)")

check-large: image ## maintain and restore a cluster with 2 GiB in etcd while a client writes (MIB=128: another size; RUN='snapshot|recover': only these phases)
	MUSTER_E2E=all MUSTER_LARGE_MIB=$(or $(MIB),2048) MUSTER_IMAGE=$(CURDIR)/bin/image.json $(PURE) go test -count=1 -v -timeout 90m -run '^TestLargeDatabase$$/($(value RUN))' ./test/e2e

check-pages: go ## render the report in Chromium, save screenshots to bin/pages, and check the metrics with promtool
	test/need.sh pages
	MUSTER_PAGES=$(CURDIR)/bin/pages $(PURE) go test -count=1 ./pkg/report ./pkg/metrics

check-arm64: go ## build the agent for arm64, and run some of its commands under emulation (first run: 3 minutes)
	test/need.sh emulation
	images/dist.sh --agent arm64 bin
	MUSTER_ARM64=$(CURDIR)/bin/bootstrap_linux_arm64 $(PURE) go test -count=1 -v -run '^TestArm64$$' ./test

image-test: image ## boot the images from images/disk.sh in QEMU, with their own kernels (about an hour; RUN=TestMachines/trixie or RUN=TestInstaller: a subset)
	test/need.sh machines
	MUSTER_MACHINES=$(CURDIR)/bin/machines $(PURE) go test -count=1 -v -timeout 3h -run '$(value RUN)' ./test/machines

boot-arm64: build check-arm64 ## build an arm64 disk image and boot it in QEMU; requires binfmt_misc
	test/need.sh arm64
	MUSTER_ARM64=$(CURDIR)/bin/bootstrap_linux_arm64 MUSTER_MACHINES=$(CURDIR)/bin/machines $(PURE) go test -count=1 -v -timeout 1h -run TestBootArm64 ./test/machines

fault-table: image ## inject 45 faults into a cluster, and record the first status message for each in docs/faults.md (10 minutes)
	MUSTER_E2E=all MUSTER_FAULT_TABLE=$(CURDIR)/docs/faults.md MUSTER_IMAGE=$(CURDIR)/bin/image.json $(PURE) go test -count=1 -v -timeout 60m -run '^TestFaultTable$$' ./test/e2e

crash-table: image ## power off a server at every step of joining the cluster, and print the results (45 minutes; ROUND=05: one of 21 formations)
	rm -f bin/crash-table.md
	MUSTER_E2E=crash MUSTER_CRASH_TABLE=$(CURDIR)/bin/crash-table.md MUSTER_IMAGE=$(CURDIR)/bin/image.json $(PURE) go test -count=1 -v -timeout 120m -run '^TestCrashTable$$$(if $(ROUND),/^round_$(ROUND)$$)' ./test/e2e
	printf '| point of power loss | on disk before the power loss | on disk at power-on | rerun | ready after |\n|---|---|---|---|---|\n'
	cat bin/crash-table.md

faults: root build $(if $(filter race,$(AGENT)),bin/bootstrap-race) ## run agents with fault injection: make faults RUNS=200 SEED=1 AGENT=race SHORT=1 RUN=TestDoor
	test/need.sh e2e
	MUSTER_FAULTS=1 MUSTER_AGENT=$(CURDIR)/bin/bootstrap$(if $(filter race,$(AGENT)),-race) MUSTER_FAULTS_RUNS=$(or $(RUNS),5) MUSTER_FAULTS_SEED=$(SEED) \
		$(PURE) go test -count=1 -v $(if $(SHORT),-short) -timeout 12h -run '$(value RUN)' ./test/faults

# The agent with the race detector in it, linked statically all the same.
.PHONY: bin/bootstrap-race
bin/bootstrap-race: go sysroot
	echo "make: building the agent with the race detector (the first build takes about 2 minutes)" >&2
	$(DQLITE)
	go build -race -trimpath -buildvcs=$(VCS) -tags "$$GO_TAGS grpcnotrace nethttpomithttp2" -ldflags "$$GO_LDFLAGS" -o $@ ./cmd/bootstrap 2>&1 | $(UNWARN) >&2

demo: network preflight build ## form 3 control planes and 2 workers and leave them running (NETWORK=lan: on one switch, without BGP)
	test/need.sh e2e
	$(GO_RUN) ./test/demo --network "$(NETWORK)"

demo-down: root ## stop the demo and clean up
	$(GO_RUN) ./test/demo --down

disaster: root ## power off two demo control planes and print the recovery steps; run again to power them on (on the LAN, the first run moves the API endpoint)
	$(GO_RUN) ./test/demo --disaster

workstation: root ## open a shell with userdata and kubectl, from which to operate the demo over SSH
	$(GO_RUN) ./test/demo --shell workstation

shell: root ## open a shell on a demo control plane (NAME=node3: on that server)
	$(GO_RUN) ./test/demo --shell "$(or $(NAME),any)"

lab: go ## serve metadata to lab servers: make lab INVENTORY=lab.yaml LISTEN=10.99.14.1:80
	$(GO_RUN) ./test/labmetadata --inventory "$(or $(INVENTORY),lab.yaml)" --listen "$(or $(LISTEN),:80)" $(if $(FILES),--files "$(FILES)")

bench: network preflight build ## run the benchmarks and compare the results with the budgets (CASE=size|fence|link|formation|bare: one case; PAIRS=1; NETWORK=lan: formation without BGP; BASELINE=FILE: another agent for the fence)
	test/need.sh bench
	$(GO_RUN) ./test/bench --case "$(CASE)" --network "$(NETWORK)" --pairs "$(or $(PAIRS),5)" --baseline "$(BASELINE)"

bench-gossip: go ## benchmark the roll call with 1,000 servers in virtual time and 100 processes in namespaces (requires root; 8 minutes)
	test/need.sh test
	[ $$(id -u) = 0 ] || echo "make bench-gossip: not running as root; skipping the benchmarks that need network namespaces" >&2
	$(PURE) go test -count=1 -v -timeout 20m -run 'TestScale' ./pkg/gossip -servers 1000
	for way in static subnet; do $(PURE) go test -count=1 -v -run 'TestNamespaces' ./pkg/gossip -processes 100 -way $$way; done

lint: go sysroot bin/golangci-lint ## run golangci-lint
	$(DQLITE)
	bin/golangci-lint run

bin/golangci-lint: test/lint/go.mod test/lint/go.sum
	echo "make lint: compiling golangci-lint from its pinned source (about 2 minutes)" >&2
	$(PURE) $(QUICK) go -C test/lint build -trimpath -ldflags '-s -w' -o $(CURDIR)/$@ github.com/golangci/golangci-lint/v2/cmd/golangci-lint

sysroot:
	test/need.sh build
	if [ -e $(SYSROOT) ] || [ $$(id -u) = 0 ]; then
		images/sysroot.sh $(ARCH) $(SYSROOT)
	else
		echo "make: unpacking the sysroot requires root (first build only); running sudo" >&2
		sudo images/sysroot.sh $(ARCH) $(SYSROOT)
	fi

go:
	if ! command -v go >/dev/null; then
		echo "make: go not found in PATH. Install Go 1.26 or newer, the only prerequisite: https://go.dev/dl/" >&2
		exit 69
	fi
	version=$$(go env GOVERSION)
	if [ "$$(printf '%s\n' go1.26 "$$version" | sort -V | head -n 1)" != go1.26 ]; then
		echo "make: found $$version, but muster requires Go 1.26 or newer: https://go.dev/dl/" >&2
		exit 69
	fi

# flannel requires a recent patch release of Go, which Go downloads unless GOTOOLCHAIN forbids it.
preflight: go
	if ! said=$$(go -C images/components/kubernetes list -m 2>&1); then
		echo "make: the installed Go cannot compile the test servers' binaries ($$said). Install a newer version: https://go.dev/dl/" >&2
		exit 69
	fi
	test/preflight.sh "$(MAKECMDGOALS)" $(MUSTER_CACHE)

# Checked here too, so that a typing mistake is reported before the build.
network:
	case "$(NETWORK)" in "" | bgp | lan) exit ;; esac
	echo 'make: unknown network "$(NETWORK)"; use NETWORK=bgp for a rack with BGP routers (the default), or NETWORK=lan for servers on one switch' >&2
	exit 64

root:
	if [ $$(id -u) != 0 ]; then
		echo "make: root is required to create the test servers' namespaces, mounts and cgroups; run: sudo make $(MAKECMDGOALS)" >&2
		exit 77
	fi
