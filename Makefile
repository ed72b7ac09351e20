# SPDX-License-Identifier: Apache-2.0
#
# make build        the programs, in bin/
# make demo         the main job on this machine, in under a minute (the kernel's part needs root)
# make quick        format, vet and the tests that need no server
# make test         unit tests, and real agents with each kind of server (as root on Debian, it installs those)
# make test-long    all other tests: further scenarios, the matrix of clients, oracles, loads, simulations and old releases
# make setup        installs what both need (root); with DRY_RUN=1 it only says what
# make test-race    the unit tests under the race detector; "make test RACE=1" runs them so, too
# make check        linters, generated files and module files (root, to install the tools)
# make generate     the BPF objects and the cluster's messages, from their sources
# make clean        removes what builds and tests have made or downloaded, except Debian's packages
# make packages     packages for Debian and Red Hat, and archives for users, in dist/ (VERSION=1.2.3 sets the version)
# make image        the packages, and a container image as an OCI archive, in dist/ (needs podman)
# make soak         the tests that need long: a partition of minutes, hundreds of rounds, 200 and 1,000 nodes, a bad week,
#                   and "make test" with the newest Go (hours)
# make mutants      removes one promise at a time from the code: a test must notice (an hour or two)
# make kernels      the BPF programs, a deadline and a kill on each kernel series of Debian (minutes; SERIES=6.12 chooses)
# make vm           the service under a real systemd, in virtual machines with kernels 6.1 and 6.12, and on arm64 (over an hour)
# make kubernetes   the commands of the Kubernetes guides, on a real cluster in virtual machines (micromamba, half an hour)
# make wine         the Windows program under Wine, against a real agent (minutes)
# make pictures     the pictures in the documents
# make beside       also builds an earlier commit for the benchmarks, in bin/beside (BESIDE=COMMIT chooses it)
# make bench        speed beside that commit, HAProxy, nginx, PgBouncer, ssh -L and ss -K, as ratios in one run (two hours)
# make bench-cluster  five agents with 100,000 sessions, thirty hosts, and 1,000 connectors (minutes)
# make bench-vm     what the marks of SSH logins add to fork and exec, and the end of 1,000 processes, in virtual machines (minutes)

GO ?= go
VERSION ?= $(shell packaging/version.sh)
BIN ?= bin
LDFLAGS := -X main.version=$(VERSION)

# All targets compile with these settings, and so share one build cache.
export CGO_ENABLED := 0
export GOFLAGS := $(shell GO='$(GO)' bash -c '. test/scripts/goenv.sh && echo "$$GOFLAGS"')

.PHONY: all build packages image demo setup quick test test-long test-race soak pictures mutants kernels vm kubernetes wine beside bench bench-cluster bench-vm check generate clean

all: build

build:
	$(GO) build -ldflags "$(LDFLAGS)" -o $(BIN)/ ./cmd/curfew ./cmd/curfew-demo

packages:
	packaging/build.sh

image:
	packaging/build.sh --image

demo: build
	$(BIN)/curfew-demo

setup:
	test/scripts/setup.sh

quick:
	test/scripts/quick.sh

test:
	test/scripts/test.sh main

test-long:
	test/scripts/test.sh long

test-race:
	test/scripts/test.sh race

generate:
	test/scripts/setup.sh generate
	$(GO) generate ./...

check:
	test/scripts/check.sh

# The commit that benchmarks measure beside this tree.
BESIDE ?= 3a7f41c9
beside: build
	git rev-parse --verify '$(BESIDE)^{commit}' # needs a clone with its history
	rm -rf bin/beside
	mkdir -p bin/beside/_source
	git archive $(BESIDE) | tar -x -C bin/beside/_source
	$(GO) build -C bin/beside/_source -buildvcs=false -ldflags "-X main.version=$(BESIDE)" -o .. \
		./cmd/curfew ./cmd/curfew-demo
	rm -rf bin/beside/_source

COMPARE = $(GO) run ./test/internal/beside -build $(BIN)
bench: beside
	test/scripts/setup.sh bench
	$(GO) run ./test/bench -beside bin/beside/curfew
	$(GO) run ./test/bench -beside bin/beside/curfew -loads end-fast,tunnel-end-fast -rounds 61
	$(GO) run ./test/bench -beside bin/beside/curfew -web
	$(COMPARE) -turns 11 ./test/bench/kills Start
	$(COMPARE) ./test/ontime 'ClosingTime|Crowd'
	$(COMPARE) -turns 5 ./test/bench/kills KillAll
	$(COMPARE) ./test/bench/scale GroupKill
	$(COMPARE) -turns 1 ./test/bench/kills 'LastByte|KillOne|ManyClients'
	$(COMPARE) -turns 1 ./test/dashboard Dashboard
	$(COMPARE) -turns 1 ./test/signin Logout -benchtime 10x
	$(COMPARE) -turns 1 ./test/bench/scale Rest
	$(COMPARE) -turns 1 ./test/upgrade Upgrade
	$(COMPARE) -turns 1 ./test/ontime RulesAboutTime
	$(COMPARE) -turns 1 ./test/tunnels 'Stdio|ManyServices' -benchtime 5x
	$(COMPARE) -turns 1 ./test/tunnels FarUser
	$(GO) test ./test/kubernetes -run '^$$' -bench Kubectl -benchtime 21x
	$(GO) test ./test/ontime -run '^$$' -bench RulesWithGrants -benchtime 1x
	$(GO) test ./bpf -run '^$$' -bench Kill -benchtime 1x
	$(GO) test ./agent/session -run '^$$' -bench Growth -benchtime 5x -timeout 20m

kernels:
	test/vm/kernels.sh $(SERIES)

KERNELS ?= 6.1 6.12
vm:
	test/vm/vm.sh --all $(KERNELS)
	test/vm/arm64.sh

bench-vm:
	test/vm/vm.sh --bench $(KERNELS)

kubernetes:
	test/vm/kubernetes.sh

wine:
	test/scripts/setup.sh wine
	$(GO) test -tags wine ./test/wine -v -count=1 -timeout 20m

clean:
	rm -rf bin dist "$${XDG_CACHE_HOME:-$$HOME/.cache}"/curfew-test "$${XDG_CACHE_HOME:-$$HOME/.cache}"/curfew-vm
	find test -name node_modules -prune -exec rm -rf {} +
	[ "$$(id -u)" != 0 ] || rm -rf /opt/curfew-test-*

# The seed of the bad week; 0 is a random one. The logs of its agents stay in dist/_artifacts.
SEED ?= 0
# The newest Go, which the go command downloads. go.mod has the oldest one that builds Curfew.
NEWEST_GO ?= go1.27.3
soak: build
	test/scripts/setup.sh soak
	GOTOOLCHAIN=$(NEWEST_GO) $(MAKE) test
	$(GO) test ./test/web -run TestMorningWithJupyterLab -jupyter -v -count=1 -timeout 20m
	$(GO) test ./test/cluster -run TestPartition -cut 5m -v -count=1
	$(GO) test ./test/databases ./test/tunnels -run 'TestAccounts|SSHLogsIn' -outlive -parallel 6 -v -count=1 -timeout 20m
	$(GO) test ./test/orders -seed $$(date +%s) -duration 30m -v -count=1 -timeout 50m
	$(GO) test ./test/ontime -run 'Simulation|RealAgents' -seed $$(date +%s) -duration 30m -v -count=1 -timeout 80m
	$(GO) test ./test/tunnels -run 'Direct|APause' -seed $$(date +%s) -duration 30m -pause 30m -v -count=1 -timeout 50m
	$(GO) test ./test/life -seed $$(date +%s) -duration 30m -v -count=1 -timeout 50m
	$(GO) test ./test/orders -run ThreeAgents -line 300ms -seed 0 -duration 10m -v -count=1 -timeout 40m
	$(GO) test ./test/orders -run 'TestStatements$$' -line 300ms -seed 0 -duration 10m -v -count=1 -timeout 40m
	$(GO) test ./test/life -line 300ms -seed 0 -duration 10m -v -count=1 -timeout 40m
	$(GO) test ./test/requests -seed $$(date +%s) -duration 15m -v -count=1 -timeout 50m
	$(GO) test ./test/model -large -v -count=1 -timeout 30m
	$(GO) test ./test/zero -batches 50 -seed 0 -v -count=1 -timeout 60m
	$(GO) test ./test/upgrade -run UnderLoad -upgrades 10 -v -count=1
	$(GO) test ./test/sim -run TestFive -seeds 3 -v -count=1
	$(GO) test ./test/sim -run TestMany -nodes 200 -v -count=1 -timeout 20m
	$(GO) test ./test/sim -run TestMany -nodes 1000 -v -count=1 -timeout 60m
	mkdir -p dist
	$(GO) test ./test/soak -run TestBadWeek -seed $(SEED) -duration 1h -pause 40ms -v -count=1 -timeout 80m \
		-artifacts -outputdir $(CURDIR)/dist

bench-cluster: setup beside
	$(GO) test ./test/bench/scale -run '^$$' -bench Cluster -benchtime 1x -timeout 30m -v
	$(GO) test ./test/fleet -run '^$$' -bench Fleet -benchtime 1x
	$(COMPARE) -turns 1 ./test/connectors .

# Makes the pictures in the documents anew, in about two minutes.
pictures: setup build
	mkdir -p dist/pictures
	$(GO) test ./test/dashboard -run TestPictures -count=1 -pictures $(CURDIR)/dist/pictures
	for picture in docs/images/*.png; do cp dist/pictures/$${picture##*/} $$picture; done
	$(GO) test ./test/house -run Chart -count=1 -update

mutants: setup
	$(GO) run ./test/mutants
