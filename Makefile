# SPDX-License-Identifier: Apache-2.0
#
# "make help" lists the targets, from the comments with two hash signs.

GO ?= go
VERSION ?= $(shell packaging/version.sh)
BIN ?= bin
LDFLAGS := -X main.version=$(VERSION)

# All targets compile with these settings, and so share one build cache.
export CGO_ENABLED := 0
export GOFLAGS := $(shell GO='$(GO)' bash -c '. test/kit/scripts/goenv.sh && echo "$$GOFLAGS"')

.PHONY: all help build packages image demo setup quick test test-long test-race soak pictures mutants kernels vm ansible kubernetes wine beside bench bench-cluster bench-vm check generate clean

all: build

## Every day

build: ## the programs, in bin/
	$(GO) build -ldflags "$(LDFLAGS)" -o $(BIN)/ ./cmd/curfew ./cmd/curfew-demo

quick: ## format, vet and the tests that need no server
	test/kit/scripts/quick.sh

test: ## unit tests, and the core with real agents (as root on Debian, it installs PostgreSQL and Chromium)
	test/kit/scripts/test.sh main

check: ## linters, generated files and module files (root, to install the tools)
	test/kit/scripts/check.sh

## Now and then

help: ## this list
	@awk -F ':.*## ' '/^## / { print gap substr($$0, 4) ":"; gap = "\n" } \
		/^[a-z0-9-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' Makefile

demo: build ## the main job on this machine, in under a minute (the kernel's part needs root)
	$(BIN)/curfew-demo

setup: ## installs what test and test-long need (root); with DRY_RUN=1 it only says what
	test/kit/scripts/setup.sh

generate: ## the BPF objects, the cluster's messages and the JSON Schema, from their sources
	test/kit/scripts/setup.sh generate
	$(GO) generate ./...

pictures: setup build ## the pictures in the documents (two minutes)
	mkdir -p dist/pictures
	$(GO) test ./test/suites/dashboard -run TestPictures -count=1 -pictures $(CURDIR)/dist/pictures
	for picture in docs/images/*.png; do cp dist/pictures/$${picture##*/} $$picture; done
	$(GO) test ./test/rules/conventions -run Chart -count=1 -update

packages: ## .deb, .rpm and the users' archives, in dist/ (VERSION=1.2.3 sets the version)
	packaging/build.sh

image: ## the packages, and a container image as an OCI archive, in dist/ (needs podman)
	packaging/build.sh --image

clean: ## removes what builds and tests have made or downloaded, except Debian's packages
	rm -rf bin dist "$${XDG_CACHE_HOME:-$$HOME/.cache}"/curfew-test "$${XDG_CACHE_HOME:-$$HOME/.cache}"/curfew-vm
	find test -name node_modules -prune -exec rm -rf {} +
	[ "$$(id -u)" != 0 ] || rm -rf /opt/curfew-test-*

## More tests

test-long: ## every other test on this host: more scenarios and clients, oracles, loads and old releases
	test/kit/scripts/test.sh long

test-race: ## the unit tests under the race detector; "make test RACE=1" runs them so, too
	test/kit/scripts/test.sh race

# The seed of the bad week; 0 is a random one. The logs of its agents stay in dist/_artifacts.
SEED ?= 0
soak: build ## long partitions and oracles, 1,000 nodes, and a bad week (hours)
	test/kit/scripts/setup.sh soak
	$(GO) test ./test/suites/web -run JupyterLab -jupyter -v -count=1 -timeout 20m
	$(GO) test ./test/suites/cluster -run TestPartition -cut 5m -v -count=1
	$(GO) test ./test/suites/databases ./test/oracles/tunnels -run 'TestAccounts|SSHLogsIn' -outlive -parallel 6 -v -count=1 -timeout 20m
	$(GO) test ./test/oracles/kills -seed $$(date +%s) -duration 30m -v -count=1 -timeout 50m
	$(GO) test ./test/oracles/deadlines -run 'Simulation|RealAgents' -seed $$(date +%s) -duration 30m -v -count=1 -timeout 80m
	$(GO) test ./test/oracles/tunnels -run 'Direct|APause' -seed $$(date +%s) -duration 30m -pause 30m -v -count=1 -timeout 50m
	$(GO) test ./test/oracles/operations -seed $$(date +%s) -duration 30m -v -count=1 -timeout 50m
	$(GO) test ./test/oracles/kills -run ThreeAgents -line 300ms -seed 0 -duration 10m -v -count=1 -timeout 40m
	$(GO) test ./test/oracles/kills -run 'TestStatements$$' -line 300ms -seed 0 -duration 10m -v -count=1 -timeout 40m
	$(GO) test ./test/oracles/operations -line 300ms -seed 0 -duration 10m -v -count=1 -timeout 40m
	$(GO) test ./test/oracles/requests -seed $$(date +%s) -duration 15m -v -count=1 -timeout 50m
	$(GO) test ./test/oracles/models -large -v -count=1 -timeout 30m
	$(GO) test ./test/suites/lastbyte -batches 50 -seed 0 -v -count=1 -timeout 60m
	$(GO) test ./test/suites/upgrade -run UnderLoad -upgrades 10 -v -count=1
	$(GO) test ./test/oracles/simulation -run TestFive -seeds 3 -v -count=1
	$(GO) test ./test/oracles/simulation -run TestMany -nodes 200 -v -count=1 -timeout 20m
	$(GO) test ./test/oracles/simulation -run TestMany -nodes 1000 -v -count=1 -timeout 60m
	mkdir -p dist
	$(GO) test ./test/oracles/soak -run TestBadWeek -seed $(SEED) -duration 1h -pause 40ms -v -count=1 -timeout 80m \
		-artifacts -outputdir $(CURDIR)/dist

mutants: setup ## removes one promise at a time from the code: a test must notice (an hour or two)
	$(GO) run ./test/rules/mutants

kernels: ## BPF, a deadline and a kill on each of Debian's kernels (minutes; SERIES=6.12 chooses one)
	test/hosts/vm/kernels.sh $(SERIES)

KERNELS ?= 6.1 6.12
vm: ## the service under systemd, in virtual machines with 6.1, 6.12, SELinux and arm64 (over an hour)
	test/hosts/vm/vm.sh --all $(KERNELS)
	test/hosts/vm/vm.sh --hardened $(lastword $(KERNELS))
	test/hosts/vm/arm64.sh

ansible: ## the Ansible role builds, changes and upgrades a site of four containers and a guest with systemd (root, 30 minutes)
	test/hosts/vm/ansible.sh

kubernetes: ## the Kubernetes guides, on a real cluster in virtual machines (micromamba, half an hour)
	test/hosts/vm/kubernetes.sh

wine: ## the Windows program and its tests under Wine, against a real agent (minutes)
	test/kit/scripts/setup.sh wine
	$(GO) test -tags wine ./test/hosts/wine -v -count=1 -timeout 20m

## Benchmarks

# The commit that benchmarks measure beside this tree.
BESIDE ?= ecb2ddc3
beside: build ## also builds an earlier commit, in bin/beside (BESIDE=COMMIT chooses it)
	git rev-parse --verify '$(BESIDE)^{commit}' # needs a clone with its history
	rm -rf bin/beside
	mkdir -p bin/beside/_source
	git archive $(BESIDE) | tar -x -C bin/beside/_source
	$(GO) build -C bin/beside/_source -buildvcs=false -ldflags "-X main.version=$(BESIDE)" -o .. \
		./cmd/curfew ./cmd/curfew-demo
	rm -rf bin/beside/_source

COMPARE = $(GO) run ./test/kit/cmd/beside -build $(BIN)
bench: beside ## ratios to that commit, HAProxy, nginx, PgBouncer, ssh -L and ss -K (two hours)
	test/kit/scripts/setup.sh bench
	$(GO) run ./test/bench -beside bin/beside/curfew
	$(GO) run ./test/bench -beside bin/beside/curfew -loads end-fast,tunnel-end-fast -rounds 61
	$(GO) run ./test/bench -beside bin/beside/curfew -web
	$(GO) run ./test/bench -fips -loads idle,new-pq,bulk,requests
	$(COMPARE) -turns 11 ./test/bench/kills Start
	$(COMPARE) ./test/oracles/deadlines 'ClosingTime|Crowd'
	$(COMPARE) -turns 5 ./test/bench/kills KillAll
	$(COMPARE) ./test/bench/scale GroupKill
	$(COMPARE) -turns 1 ./test/bench/kills 'LastByte|KillOne|ManyClients'
	$(COMPARE) -turns 1 ./test/suites/dashboard Dashboard
	$(COMPARE) -turns 1 ./test/suites/signin Logout -benchtime 10x
	$(COMPARE) -turns 1 ./test/bench/scale Rest
	$(COMPARE) ./test/bench/scale Audit
	$(COMPARE) -turns 1 ./test/suites/upgrade Upgrade
	$(COMPARE) -turns 1 ./test/oracles/deadlines RulesAboutTime
	$(COMPARE) -turns 1 ./test/oracles/tunnels 'Stdio|ManyServices' -benchtime 5x
	$(COMPARE) -turns 1 ./test/oracles/tunnels 'FarUser|FarDownload'
	$(GO) test ./test/oracles/tunnels -run '^$$' -bench WatchedConnection -benchtime 1x
	$(GO) test ./test/suites/kubernetes -run '^$$' -bench Kubectl -benchtime 21x
	$(GO) test ./test/oracles/deadlines -run '^$$' -bench RulesWithGrants -benchtime 1x
	$(GO) test ./bpf -run '^$$' -bench Kill -benchtime 1x
	$(GO) test ./internal/session -run '^$$' -bench Growth -benchtime 5x -timeout 20m

bench-cluster: setup beside ## five agents with 100,000 sessions, thirty hosts, and 1,000 connectors (minutes)
	$(GO) test ./test/bench/scale -run '^$$' -bench Cluster -benchtime 1x -timeout 30m -v
	$(GO) test ./test/suites/fleet -run '^$$' -bench Fleet -benchtime 1x
	$(COMPARE) -turns 1 ./test/suites/connectors .

bench-vm: ## the cost of marks on fork and exec, and the end of 1,000 processes (virtual machines, minutes)
	test/hosts/vm/vm.sh --bench $(KERNELS)
