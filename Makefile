# `make help` lists the usual targets, and `make help-all` every one.

# Variables that you can set on the command line.
VERSION ?= $(shell scripts/version)
OUT     ?= bin
PREFIX  ?= /usr/local
NODES   ?= 3
STORE   ?= containerd

# Builds, checks and tests use the same compiler flags, so that they share the build cache.
# Only the race detector needs cgo. Tests skip go vet, because `make lint` runs it.
export GOFLAGS := $(shell go env GOFLAGS) -trimpath
GO           := CGO_ENABLED=0 go
GO_TEST       = CGO_ENABLED=0 $(TEST_COMMAND) -vet=off
GO_TEST_RACE  = CGO_ENABLED=1 $(TEST_COMMAND) -vet=off -race
LDFLAGS      := -s -w -X main.version=$(VERSION)

# A source archive may lie within another Git repository, whose commit must not get into the binaries.
ifeq ($(wildcard .git),)
GOFLAGS += -buildvcs=false
endif

# CI keeps a report of each run in this directory, for its list of the slowest tests.
ifdef ORCH_TEST_REPORTS
TEST_COMMAND = bin/gotestsum --format standard-quiet --hide-summary skipped \
	--jsonfile "$$(mktemp '$(ORCH_TEST_REPORTS)/$@.XXXX.jsonl')" --
else
TEST_COMMAND = go test
endif

# Without this, go test leaves out the slow tier. It holds for every target, so that none can lose a test;
# those of the fast tier pass -short.
override export ORCH_TEST_SLOW := 1

# By default, every binary that is built with the race detector sleeps for a second when it exits.
export GORACE ?= atexit_sleep_ms=0

BINARIES := $(OUT)/acts $(OUT)/orchd $(OUT)/orchctl
SOURCES  := $(shell find cmd fsm proxy agent acts -type f -not -name '*_test.go' 2>/dev/null) go.mod go.sum
SOURCES  += scripts/version # a release changes nothing else
# Listed explicitly because ./... also walks dist/, which `make package` may be changing.
GO_DIRS  := acts agent cmd deploy fsm proxy scripts

LAST_RELEASE = $(shell sed -n 's/^var releases = .*"\(.*\)"}$$/\1/p' scripts/check/released/fixtures_test.go)

# The Go release that we test and publish with.
TOOLCHAIN = $(shell sed -n 's/^toolchain //p' go.mod)

HOST_ARCH = $(shell go env GOHOSTARCH)
HOST_DEB  = $$(ls "$$PWD"/dist/orch_*_$(HOST_ARCH).deb)

.DEFAULT_GOAL := help
# Test targets that run in parallel compete for the CPU and miss their deadlines.
.NOTPARALLEL:

USUAL_TARGETS := build up down load test gate test-all lint fuzz bench package install clean help-all

.PHONY: help help-all
help:
	@for target in $(USUAL_TARGETS); do \
		awk -F ':.*## ' "/^$$target:.*## /"' { printf "  make %-9s %s\n", $$1, $$2 }' $(MAKEFILE_LIST); \
	done

help-all: ## List all targets, with the release check and the benchmarks
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  make %-21s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

##@ Build
.PHONY: build image install require-linux package clean

build: $(BINARIES) ## Build the static binaries into bin/

# One go command builds all binaries, which keeps every core busy.
$(BINARIES) &: $(SOURCES)
	@mkdir -p $(OUT)
	$(GO) build -ldflags '$(LDFLAGS)' -o $(OUT)/ $(BINARIES:$(OUT)/%=./cmd/%)

$(OUT)/%: $(SOURCES)
	@mkdir -p $(OUT)
	$(GO) build -ldflags '$(LDFLAGS)' -o $@ ./cmd/$*

# For the end-to-end tests of failures and concurrency.
bin/race/orchd: $(SOURCES)
	CGO_ENABLED=1 go build -race -ldflags '$(LDFLAGS)' -o $@ ./cmd/orchd

image: bin/acts ## Build the image acts:latest, if Docker is available
	@if docker version >/dev/null 2>&1; then \
		output=$$(docker build -q -t acts:latest -f deploy/Dockerfile.acts . 2>&1) || { echo "$$output" >&2; exit 1; }; \
	fi

install: build ## Install binaries, man pages and systemd units (DESTDIR, PREFIX)
	@DESTDIR='$(DESTDIR)' PREFIX='$(PREFIX)' scripts/install '$(OUT)'

# The check comes before the binaries, which do not compile elsewhere.
require-linux:
	@test "$$(uname -s)" = Linux || { \
		echo "make package needs Linux, but this is $$(uname -s): run it in a Linux container or virtual machine" >&2; \
		exit 1; }

package: export GOTOOLCHAIN = $(TOOLCHAIN)
package: require-linux build $(OUT)/orchaws ## Build .deb, .rpm and orchctl, all in dist/ (ARCHS, MAC_ARCHS, VERSION)
	@CGO_ENABLED=0 scripts/package

clean: ## Remove all build output
	rm -rf bin dist artifacts

##@ Local clusters
.PHONY: up down load lab lab-bare lab-down

up: build image ## Start a local cluster that runs acts (NODES=3)
	@bin/orchctl dev up --nodes '$(NODES)'$(if $(NETWORK), --network '$(NETWORK)')$(if $(ENGINE), --engine '$(ENGINE)')

down: build ## Stop and remove the local cluster
	@bin/orchctl dev down

load: ## Send simulated user traffic to 127.0.0.1 (ARGS=-help)
	@$(GO) run ./scripts/bench/load $(ARGS)

lab: export ARCHS = $(HOST_ARCH)
lab: package ## Boot three machines as deploy/aws does, as containers with systemd
	@$(GO) run ./scripts/test/machines/lab up dist/orch_*_$(ARCHS).deb

lab-bare: export ARCHS = $(HOST_ARCH)
lab-bare: package ## Boot three machines with sshd and without orch, to try orchctl setup
	@$(GO) run ./scripts/test/machines/lab bare dist/orch_*_$(ARCHS).deb

lab-down: ## Remove those machines, but keep their image (docker images orch-machine)
	@$(GO) run ./scripts/test/machines/lab down

##@ Tests
.PHONY: test gate test-all test-slow with-summary ci-prepare gotestsum

# It runs targets one after the other, and ends with the time and CPU time of each.
STAGES = go run ./scripts/run/stages

test: ## Run every package's fast tests, and a cluster of three nodes
	@$(STAGES) build test-packages test-smoke

# The stages without deadlines run beside the others, in the time in which those wait.
gate: ## Run what CI runs after make test: lint, and the main slow tests
	@$(STAGES) -beside 'lint gate-model' build gate-race gate-engine gate-acts gate-e2e

test-all: test test-slow ## Run the fast tier and the whole slow tier

test-slow: ## Run the slow tier: lint, the race detector, and the tests that need time or other programs
	@machines='test-machines test-installed'; \
	if [ "$$CI" != true ] && ! { [ "$$(id -u)" = 0 ] && docker version && command -v mmdebstrap; } >/dev/null 2>&1; then \
		echo "Skipping $$machines: they need root, a Docker Engine and mmdebstrap."; machines=; \
	fi; \
	$(STAGES) -beside 'lint check-macos' build test-race test-programs test-e2e $$machines

with-summary: REPORTS = $(CURDIR)/artifacts/reports/$(or $(STAGE),$(error name a target, as in STAGE=test-e2e))
with-summary: $(if $(STAGE),gotestsum) ## Run one target, and list its skipped and its slowest tests (STAGE=test-e2e)
	@mkdir -p '$(REPORTS)' && rm -f '$(REPORTS)'/*.json*
	@ORCH_TEST_REPORTS='$(REPORTS)' $(STAGES) $(STAGE)

# Installing is bound by the network and the disk, so the compiler runs meanwhile.
ci-prepare:
	@$(STAGES) -beside 'build gotestsum' .ci/install

gotestsum:
	GOBIN='$(CURDIR)/bin' $(GO) install gotest.tools/gotestsum@v1.13.0

##@ Parts of the fast tier
.PHONY: test-packages test-smoke

# The slowest packages come first, so that they start first.
PACKAGES = ./proxy ./acts $$(go list $(GO_DIRS:%=./%/...) | grep -vE '/scripts/(test/(e2e|machines|vm)|check/tidy)$$')
PARALLEL := -p 4 -parallel 4 -timeout 20m

# Property tests use a fixed seed, so that they cannot fail at random on an unrelated change.
# `make fuzz` tries new cases.
test-packages gate-race test-race test-programs: export RAPID_SEED ?= 1
test-packages: ## Run the fast tests of every package
	$(GO_TEST) $(PARALLEL) -short $(PACKAGES) ./scripts/check/tidy

# End-to-end tests make the binaries themselves, which the test cache cannot see. They also limit their
# own parallelism, and choose whether their nodes have the race detector.
GO_TEST_E2E  = $(GO_TEST) -count=1 -parallel 100
SMOKE_TESTS := TestThreeNodesUnderLoad TestAutoscalingFollowsRequestCount

# $(call named,DIRECTORY,TESTS) gives the arguments of go test for those tests. It stops make if a test is
# missing, because go test would pass without it.
named        = $(strip $(foreach test,$(2),$(call require-test,$(1),$(test)))) \
	-run '^($(shell echo $(2) | tr ' ' '|'))$$' ./$(1)
require-test = $(if $(shell grep -lw '^func $(2)' $(1)/*_test.go),,$(error $(1) has no test $(2)))

# The race detector would compile everything once more. test-e2e repeats these tests with it.
test-smoke: ## Run an end-to-end smoke test: three nodes, a crash, autoscaling and a killed leader
	ORCH_TEST_RACE=off $(GO_TEST_E2E) -timeout 20m $(call named,scripts/test/e2e,$(SMOKE_TESTS))

##@ Parts of the gate, beside lint; the slow tier has all of their tests
.PHONY: gate-race gate-model gate-engine gate-acts gate-e2e

# The packages in which many goroutines share memory, the slowest first.
CONCURRENT_PACKAGES := agent/control proxy proxy/http2 proxy/turns agent agent/storage/volumecopy agent/cluster/consensus \
	agent/api agent/api/server agent/runner agent/cluster/auth agent/cluster agent/runner/engine/docker \
	agent/runner/engine/process agent/host/handover agent/images/imagestore agent/cluster/membership \
	agent/host/watchdog agent/ops/logs agent/network agent/network/routing agent/storage cmd/orchctl/ui \
	agent/control/probe

# These simulations take minutes with the race detector. make test runs them without it, and test-race with it.
LONG_SIMULATIONS := TestModel TestRebalancing TestPlacementCounts TestPlansKeep TestVerificationRunsDaily \
	TestFailedOrdersBackOff TestOverloadedServiceWithALimit TestLimitKeepsAnOverloaded TestLongPollsKeepShares \
	TestOrdinaryServicesFailNoMore TestSteadyTrafficCosts

gate-race: ## Run the fast tests of the concurrent packages with the race detector
	$(GO_TEST_RACE) $(PARALLEL) -short -skip "^($$(echo $(LONG_SIMULATIONS) | tr ' ' '|'))" \
		$(CONCURRENT_PACKAGES:%=./%)

# Beside other stages, it gets only the time that they leave.
gate-model: ## Run the model of the control plane on its fixed seeds
	$(GO_TEST) -timeout 60m $(call named,agent/control,TestModelKeepsItsPromises)

gate-engine: ## Test the engine's contract on Docker and on processes
	$(GO_TEST_RACE) -count=1 $(call named,agent/runner/engine/docker,TestContract)
	$(GO_TEST_RACE) -count=1 $(call named,agent/runner/engine/process,TestContract)

gate-acts: ## Visit acts in a browser
	$(GO_TEST) -count=1 $(call named,acts,TestPageFirstVisit)

GUARANTEE_TESTS = $(or $(shell grep -F '| `scripts/test/e2e` |' docs/dev/architecture.md | cut -d '|' -f 4 | grep -oE '\w+'), \
	$(error docs/dev/architecture.md has no table of end-to-end tests))

gate-e2e: ## Run the end-to-end tests of the guarantees in docs/dev/architecture.md, and one of the dashboard
	$(GO_TEST_E2E) -timeout 40m $(call named,scripts/test/e2e,$(GUARANTEE_TESTS) TestDashboard)

##@ Parts of the slow tier
.PHONY: lint check-macos test-race test-programs test-e2e test-machines test-installed

lint: ## Run gofmt, go vet and staticcheck
	@test -z "$$(gofmt -l $(GO_DIRS))" || { echo 'These files need gofmt:'; gofmt -l $(GO_DIRS); exit 1; }
	$(GO) vet $(GO_DIRS:%=./%/...)
	$(GO) tool staticcheck $(GO_DIRS:%=./%/...)

check-macos: ## Compile orchctl for macOS
	GOOS=darwin GOARCH=arm64 $(GO) build -o /dev/null ./cmd/orchctl
	GOOS=darwin GOARCH=amd64 $(GO) build -o /dev/null ./cmd/orchctl

# A test that calls testutil.SlowTier or testutil.WithoutRace may skip itself, and then records here
# which run it belongs to. $(call deferred,RUN) gives the arguments of go test for that run.
DEFERRED := $(CURDIR)/bin/deferred-tests
deferred = -run "^($$(find '$(DEFERRED)/$(1)' -type f -printf '%f\n' | sort -u | paste -sd '|'))$$" \
	$$(go list -f '{{.Dir}}' $(GO_DIRS:%=./%/...) | while read -r dir; do \
		find "$(DEFERRED)/$(1)$$dir" -maxdepth 1 -type f 2>/dev/null | grep -q . && echo "$$dir"; done)

test-packages test-programs: export ORCH_DEFERRED_TESTS = $(DEFERRED)
test-race: ## Run the fast tests of every package with the race detector
	$(GO_TEST_RACE) $(PARALLEL) -short $(PACKAGES)

test-programs: test-packages ## Run the long tests, and those that need Docker, Chromium, PostgreSQL, restic or namespaces
	$(GO_TEST_RACE) $(PARALLEL) $(call deferred,slow-race)
	$(GO_TEST) $(PARALLEL) $(call deferred,slow)

test-e2e: ## Run all end-to-end tests
	$(GO_TEST_E2E) -timeout 90m ./scripts/test/e2e

test-machines: export ARCHS = $(HOST_ARCH)
test-machines: package ## Test the package on three machines, including two chaos cases
	deb=$(HOST_DEB) && PACKAGE=$$deb $(GO_TEST) -count=1 -timeout 25m ./scripts/test/machines

test-installed: ## Test installing the .deb and .rpm in dist/; run `make package` first
	deb=$(HOST_DEB) && PACKAGE=$$deb $(GO_TEST_E2E) -timeout 25m -run TestInstalled ./scripts/test/e2e

##@ Release check (not in CI)
.PHONY: release-check release-status release-runner

# scripts/run/release/proofs.go lists the proofs. With go run, the runner would not get the signals that make gets.
RELEASE = GOTOOLCHAIN=$(TOOLCHAIN) exec bin/release \
	-case '$(CASE)' -seed '$(SEED)' -profile '$(PROFILE)' -cuts '$(CUTS)'

release-runner:
	@$(GO) build -o bin/release ./scripts/run/release

release-check: release-runner ## Run the proofs that have not yet passed for this code (PROOFS='reboot watchdog' for some)
	@$(RELEASE) $(PROOFS)

release-status: release-runner ## Show which proofs have passed for this code
	@$(RELEASE) -status $(PROOFS)

##@ Single proofs of the release check, which run even if they have passed
check-aws: ## Check deploy/aws against a fake provider; needs OpenTofu
test-wireguard-kernel: ## Test the tunnel with Debian's kernel in qemu
test-wordpress: ## Run WordPress and MariaDB twice from a Compose file, and drain a database's node; needs root
test-parity: ## Compare WordPress, Redmine, Django and networks under Docker Compose and under orch; needs root
test-miniflux: ## Upgrade Miniflux, which migrates PostgreSQL as it starts, and roll both back; needs root
test-watchdog: ## Kill, stop and cut off the owner of a volume on three machines
test-setup: ## Install, extend and upgrade a cluster on bare machines over ssh
test-isolation: ## Run one Compose file as production and staging on three machines, and try to cross over
test-client-address: ## Check what a container sees of its TCP clients on three machines, through reloads and flushes
test-networks: ## Spread two projects with front, back and external networks over three machines, and probe them
test-previews: ## Deploy Miniflux and two previews of it over port 443 to three machines, and kill the leader
test-rollback: ## Undo a failed migration of a Django shop on three machines, and kill orchctl and the leader meanwhile
test-requests: ## Break a Django shop on three machines, and find its failed and slow requests after a restart
test-backup-open: ## Copy deleted orders of a Django shop back from opened backups, on three machines under load
test-rehearsal: ## Rehearse bad and good releases of a Django shop on three machines under load
test-mail: ## Run Postfix and Dovecot on three machines, and renew their certificate during logins
test-reboot: ## Reboot three machines one at a time under load
test-take-over: ## Move a shop and WordPress from Docker Compose and back, with kills and reboots (CASE=same-server)
test-lifecycle: ## Reboot a machine during a job, and upgrade, remove and reinstall its package
test-addresses: ## Give one, two and all three machines new IP addresses, with WireGuard and a volume
test-tutorial: ## Run the commands of docs/tutorial.md on bare machines, and check their output
test-postgres: ## Update PostgreSQL on three nodes, add databases, and recover them in new clusters; needs root
test-postgres-archive: ## Lose two machines in turn, and restore a database to times around that (CASE=measure)
chaos-volumes: ## Inject faults into each phase of a volume move; needs root (CASE=source-killed)
chaos-power: ## Cut the power of one or three machines during eleven operations (CUTS=60 SEED=7 CASE=push,move)
chaos-postgres: ## Inject faults into PostgreSQL on three machines (CASE=lost,wiped)
chaos-backups: ## Kill each party in each phase of a backup and a restore of PostgreSQL; needs root and restic (CASE=backup-sync)
test-recovery: ## Destroy three machines, and restore on new ones with a kill in each phase (CASE=uninterrupted)
test-vm: ## Set up, use, upgrade and reboot Debian 13 with its own kernel in qemu
chaos: ## Inject faults into three machines under load (CASE=leader-killed SEED=7 for one case)

PROOF_TARGETS := check-aws test-wireguard-kernel test-wordpress test-watchdog test-setup test-isolation test-previews \
	test-backup-open test-miniflux test-parity test-mail test-client-address test-networks \
	test-rollback test-requests test-rehearsal test-reboot test-tutorial test-postgres chaos-volumes chaos-postgres \
	chaos-power test-postgres-archive chaos-backups test-recovery test-take-over test-addresses test-vm chaos \
	test-lifecycle
.PHONY: $(PROOF_TARGETS)
$(PROOF_TARGETS): release-runner
	@$(RELEASE) -direct $(patsubst check-%,%,$(@:test-%=%))

WITH_ENGINE = $(GO) run ./scripts/run/with-engine -debian '$(DEBIAN)' -store '$(STORE)'
# All end-to-end tests of images, and one of volumes.
CONTAINERD_TESTS = $(shell grep -ohP '^func \KTest\w+' scripts/test/e2e/image*_test.go) TestVolumeScopes

.PHONY: test-containerd
test-containerd: ## Test images and volumes on Debian 13's Docker (DEBIAN=testing for the newest; STORE=classic)
	@command -v docker-registry >/dev/null || { echo 'docker-registry is missing: apt install docker-registry' >&2; exit 1; }
	$(WITH_ENGINE) env $(GO_TEST_RACE) -count=1 -parallel 4 -timeout 20m \
		./agent/runner/engine/... ./agent/images/imagestore ./agent/images
	$(WITH_ENGINE) env $(GO_TEST_E2E) -timeout 20m $(call named,scripts/test/e2e,$(CONTAINERD_TESTS))

##@ Further checks
.PHONY: check-vulnerabilities fuzz simulate-faults soak

check-vulnerabilities: ## Run govulncheck on the programs that ship; it downloads Go's vulnerability database
	@GOTOOLCHAIN=$(TOOLCHAIN) scripts/check/vulnerabilities $(ARGS)

.PHONY: lint-parity-apps lint-traffic-apps
lint-parity-apps: ## Lint the Python, Ruby and PHP of test-parity; needs Docker and mmdebstrap
	@scripts/test/e2e/testdata/parity/lint

lint-traffic-apps: ## Lint the Python, Ruby, PHP and JavaScript of bench-traffic; needs Docker and mmdebstrap
	@scripts/bench/traffic/lint

PROPERTY_PACKAGES = $$(grep -rlF --include='*_test.go' rapid.Check $(GO_DIRS) | xargs dirname | sort -u | sed 's|^|./|')

fuzz: ## Try new cases: property tests (CASES=10000), then fuzz targets
	RAPID_CHECKS=$(or $(CASES),10000) $(GO_TEST) -count=1 -timeout 0 $(PROPERTY_PACKAGES)
	@for package in $$(go list ./...); do \
		for target in $$($(GO_TEST) -list '^Fuzz' $$package | grep ^Fuzz); do \
			echo "$$package $$target"; \
			$(GO_TEST) -run '^$$' -fuzz "^$$target$$" -fuzztime 20s -fuzzminimizetime 1s $$package || exit 1; \
		done; \
	done

simulate-faults: ## Run new histories of commands and faults on the model of the control plane (MINUTES=10; SEED=N for the first)
	MODEL_MINUTES='$(or $(MINUTES),10)' MODEL_SEED='$(SEED)' $(GO_TEST) -v -count=1 -timeout 0 -run '^TestModelOnNewSeeds$$' ./agent/control

CHAOS = $(GO) run ./scripts/test/chaos/run -case '$(CASE)' -seed '$(SEED)'

.PHONY: chaos-cases
chaos-cases: ## List the cases of make chaos, with their faults and checks
	@$(CHAOS) -list

soak: ## Run random chaos cases for a long time (HOURS=1)
	@$(CHAOS) -profile '$(PROFILE)' -hours '$(or $(HOURS),1)'

.PHONY: soak-operator
soak-operator: export ARCHS = $(HOST_ARCH)
soak-operator: $(if $(PACKAGE),,package) ## Overlap random commands and faults on three machines (SEED=7 MINUTES=30, or STEPS='…'; PACKAGE=FILE)
	@$(GO) run ./scripts/test/operator -package "$(or $(PACKAGE),$(HOST_DEB))" $(if $(SEED),-seed '$(SEED)') -minutes '$(or $(MINUTES),30)' -steps '$(STEPS)'

##@ Benchmarks (where a target takes ARGS, ARGS=-help lists its flags)
.PHONY: bench bench-release bench-repair bench-restart bench-idle bench-chaos bench-acts bench-images bench-volumes bench-freeze bench-checkpoints bench-isolation bench-logs bench-previews bench-proxy bench-stats bench-wireguard simulate

bench: ## Benchmark the proxy, the state machine and the engine
	$(GO_TEST) -run '^$$' -bench . -benchmem ./proxy ./fsm ./agent/runner/engine/docker

bench-release: ## Compare repairs, turns, idle cost, light traffic and photo reads with the last release (AGAINST=dff53afc,de7fde66)
	@$(GO) run ./scripts/bench/release -against '$(or $(AGAINST),$(LAST_RELEASE))' $(ARGS)

bench-repair: build image ## Measure repair times and idle cost on three local nodes (ARGS='-profile cloud -runs 0')
	@$(GO) run ./scripts/bench/repair $(ARGS)

bench-restart: ## Compare the restart of a killed Compose container with Docker's own; needs root (RUNS=11)
	@BENCH_RESTART=1 RUNS='$(RUNS)' $(GO_TEST) -v -count=1 -timeout 20m -run '^TestRestartCost$$' ./scripts/test/e2e

bench-idle: ## Compare the idle CPU of eight containers with the default check, with an HTTP check, and as workers
	@BENCH_IDLE=1 $(GO_TEST) -v -count=1 -timeout 20m -run '^TestIdleContainerCost$$' ./scripts/test/e2e

bench-isolation: ## Compare calls and repairs in an open and an isolated project, and calls with the last release; needs root
	@BENCH_ISOLATION=1 $(GO_TEST) -v -count=1 -timeout 20m -run '^Test(Isolation|Call)Cost$$' ./scripts/test/e2e

.PHONY: bench-client-address
bench-client-address: export ARCHS = $(HOST_ARCH)
bench-client-address: package ## Compare a published TCP port with and without client_address on three machines; needs root
	@deb=$(HOST_DEB) && BENCH_CLIENT_ADDRESS=$$deb $(GO_TEST) -v -count=1 -timeout 25m \
		-run '^TestClientAddressCost$$' ./scripts/test/machines

bench-logs: ## Compare a search of 1 GiB of kept logs with gzip and grep, and repairs with and without kept logs
	@BENCH_LOGS=1 $(GO_TEST) -v -count=1 -timeout 30m -run '^Test(LogSearchCost|RepairCostOfLogs)$$' ./scripts/test/e2e

bench-previews: ## Compare waking a preview with compose up, and the idle CPU with 100 sleeping previews and with none
	@BENCH_PREVIEWS=1 $(GO_TEST) -v -count=1 -timeout 30m -run '^Test(WakeCost|SleepCost)$$' ./scripts/test/e2e

bench-chaos: ## Measure repair times on three machines under load (RUNS=10 PROFILE=lan CASE=timed-kill)
	@$(CHAOS) -profile '$(or $(PROFILE),lan)' -runs '$(or $(RUNS),10)'

bench-acts: bin/acts ## Measure the photo service on SQLite and PostgreSQL (ARGS='-flood 0')
	@$(GO) run ./scripts/bench/acts $(ARGS)

bench-images: ## Compare image distribution to three nodes with docker save and load
	@$(GO) run ./scripts/bench/images

bench-volumes: ## Compare copying a volume with rsync -a (ARGS='-memory-files 1000000')
	@$(GO) run ./scripts/bench/volumecopy $(ARGS)

bench-freeze: ## Measure how long a standby copy of 1 GiB pauses its container; needs root
	BENCH_FREEZE=1 $(GO_TEST) -count=1 -v -timeout 20m -run '^TestMeasureFreeze$$' ./scripts/test/e2e

bench-checkpoints: ## Measure what a checkpoint of 1 GiB adds to an apply, and a rollback with data; needs root and restic
	@BENCH_CHECKPOINTS=1 $(GO_TEST) -v -count=1 -timeout 20m -run '^TestCheckpointCost$$' ./scripts/test/e2e

bench-proxy: ## Compare the proxy with HAProxy, nginx and Caddy, if installed (ARGS='-loads small -rounds 5')
	@$(GO) run ./scripts/bench/proxy $(ARGS)

.PHONY: bench-traffic
bench-traffic: ## Compare real servers under bad traffic with nginx and HAProxy (CASE= SERVER= PROXY= AGAINST=)
	@$(GO) build -o bin/bench-traffic ./scripts/bench/traffic
	@exec bin/bench-traffic -against '$(AGAINST)' \
		-case '$(CASE)' -server '$(SERVER)' -proxy '$(PROXY)' $(ARGS)

.PHONY: bench-everyday
bench-everyday: ## Compare everyday commands with Compose 2, at two sizes; needs root and mmdebstrap (CASE=flat,many/history AGAINST=)
	@$(GO) build -o bin/bench-everyday ./scripts/bench/everyday
	@exec bin/bench-everyday -case '$(CASE)' -against '$(AGAINST)' $(ARGS)

bench-stats: ## Measure the disk, memory and query time of 30 days of statistics for 80 busy services
	$(GO_TEST) -run '^$$' -bench MonthOfStatistics -benchtime 5x ./agent/api/stats

bench-wireguard: ## Compare a connection through the WireGuard tunnel with a plain one (needs root)
	$(GO_TEST) -run '^$$' -bench Tunnel -benchtime 3s -count 3 ./agent/network/wireguard

simulate: ## Measure the leader with 100 simulated nodes and 1,000 containers (ARGS='-span 20s')
	@$(GO) run ./scripts/bench/leader $(ARGS)
