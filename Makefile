# `make up` starts three nodes on this machine, `make test` checks a change, `make test-all` runs every test.
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo dev)
# How what ships is compiled; the checks do it the same way, so that it is done once. What
# debuggers want (DWARF) is an eighth of the compiler's work, and the linker leaves it out anyway.
# The clients of AWS are large and wait for the network: without inlining (-l) they take half the time.
STATIC  := CGO_ENABLED=0 GOFLAGS="$$(go env GOFLAGS) -trimpath -gcflags=all=-dwarf=false '-gcflags=github.com/aws/...=-dwarf=false -l'"
# And how tests with the race detector are, and the programs that they build. Each of them would
# sleep for a second at its end.
RACED   := GORACE=atexit_sleep_ms=0 GOFLAGS="$$(go env GOFLAGS) -gcflags=all=-dwarf=false '-gcflags=github.com/aws/...=-dwarf=false -l' '-gcflags=github.com/chromedp/cdproto/...=-dwarf=false -l'"
LDFLAGS := -s -w -X main.version=$(VERSION)
OUT     ?= bin
BINS    := $(OUT)/acts $(OUT)/orchd $(OUT)/orchctl
SOURCES := $(shell find cmd fsm proxy agent acts -type f -not -name '*_test.go' 2>/dev/null) go.mod go.sum
# Where packages are. ./... would also walk dist/, which `make package` may be changing.
ROOMS   := acts agent cmd deploy fsm proxy scripts
# The end-to-end tests of `make test`: three nodes, a crash, scaling and a killed leader.
SMOKE   := TestThreeNodesUnderLoad|TestScalesByTheCount
# The end-to-end tests of `make test-containerd`: all about images, and one about volumes.
CONTAINERD_E2E = $(shell grep -ohP '^func \KTest\w+' scripts/e2e/image*_test.go | tr '\n' '|')TestVolumeScopes
NODES   ?= 3
STORE   ?= containerd
PREFIX  ?= /usr/local

.DEFAULT_GOAL := help
# Test targets that run side by side take CPU time from each other and miss their deadlines.
.NOTPARALLEL:
.PHONY: help build image install package up down lab lab-down chaos chaos-volumes soak test test-all test-slow test-packages test-smoke test-e2e test-containerd test-machines test-installed lint check-api fuzz bench bench-repair bench-chaos bench-images bench-volumes bench-proxy bench-acts load simulate check-aws clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: $(BINS) ## the programs, static, into bin/

# All at once, so that no processor waits for a linker or for SQLite, by far the longest to
# compile: Go begins with what the first program needs.
$(BINS) &: $(SOURCES)
	@mkdir -p $(OUT)
	$(STATIC) go build -ldflags '$(LDFLAGS)' -o $(OUT)/ $(BINS:$(OUT)/%=./cmd/%)

$(OUT)/%: $(SOURCES)
	@mkdir -p $(OUT)
	$(STATIC) go build -ldflags '$(LDFLAGS)' -o $@ ./cmd/$*

image: bin/acts ## the image acts:latest, FROM scratch, where there is a Docker Engine
	@if docker version >/dev/null 2>&1; then said=$$(docker build -q -t acts:latest -f deploy/Dockerfile.acts . 2>&1) || { echo "$$said" >&2; exit 1; }; fi

install: build ## the programs, their manual and the unit of systemd below DESTDIR and PREFIX=/usr/local
	@DESTDIR='$(DESTDIR)' PREFIX='$(PREFIX)' scripts/install bin

package: build $(OUT)/orchaws ## .deb and .rpm into dist/, for ARCHS='amd64 arm64'
	@$(STATIC) scripts/package

up: build image ## start NODES=3 nodes with acts on them; prints where and what to try
	@bin/orchctl dev up --nodes '$(NODES)'$(if $(NETWORK), --network '$(NETWORK)')$(if $(ENGINE), --engine '$(ENGINE)')

down: build ## stop and remove everything that `make up` made
	@bin/orchctl dev down

lab: export ARCHS = $(shell go env GOHOSTARCH)
lab: package ## three machines as deploy/aws makes them, as containers with systemd: boots them from its user data
	@go run ./scripts/machines/lab up dist/orch_*_$(ARCHS).deb

lab-down: ## remove the machines that `make lab` made, but not their image: docker images orch-machine
	@go run ./scripts/machines/lab down

chaos: ## break three machines in every way, under load, and prove what must hold; CASE=leader-killed SEED=7 for one
	@go run ./scripts/chaos/run -case '$(CASE)' -seed '$(SEED)' -profile '$(PROFILE)'

chaos-volumes: ## break a volume's move in each phase, on three local nodes; takes root; CASE=source-killed for some
	CHAOS_VOLUMES=1 $(E2E) -v -timeout 60m -run '^TestVolumeChaos$$/$(CASE)' ./scripts/e2e

soak: ## faults by chance for HOURS=1
	@go run ./scripts/chaos/run -hours '$(or $(HOURS),1)' -case '$(CASE)' -seed '$(SEED)' -profile '$(PROFILE)'

test: build lint check-api test-packages test-smoke ## the fast tier: lint, API check, every package and a smoke test; uses Docker if it is there

test-all: test test-slow ## every test: the fast tier, then the slow tier

test-slow: build test-e2e ## the slow tier: test-e2e, test-containerd, test-machines and test-installed
	@if [ "$$CI" = true ] || { [ "$$(id -u)" = 0 ] && command -v docker && command -v mmdebstrap && command -v docker-registry; } >/dev/null; then \
		$(MAKE) --no-print-directory test-containerd; \
	else echo 'Skipped test-containerd: it needs root, Docker, mmdebstrap and docker-registry.'; fi
	@if [ "$$CI" = true ] || { docker version && command -v mmdebstrap; } >/dev/null 2>&1; then \
		$(MAKE) --no-print-directory test-machines test-installed; \
	else echo 'Skipped test-machines and test-installed: they need a Docker Engine and mmdebstrap.'; fi

# Properties get the same cases each time, so that no change fails by another's fault. `make fuzz` draws new ones.
test-packages: export RAPID_SEED ?= 1
test-packages: ## fast tier: each package by itself
	$(STATIC) go test -vet=off ./scripts/tidy
	$(STATIC) go test -vet=off -run 'Million|AllocatesNothing|DrainUnderLoad|WakeTogether' ./agent/consensus ./proxy
	$(STATIC) go test -vet=off -parallel 4 -skip "Postgres|LongTexts" ./acts # pages and processes, which the race detector sees nothing of
	$(RACED) go test -vet=off -race -p 3 -parallel 4 -timeout 20m ./proxy ./agent $$(go list $(ROOMS:%=./%/...) | grep -vE '/scripts/(e2e|machines|tidy)$$') # the longest first

# These tests build the programs themselves, which the test cache cannot see, and limit their own parallelism.
E2E := $(RACED) go test -vet=off -race -count=1 -parallel 100

test-smoke: ## fast tier: three nodes, a crash, scaling and a killed leader
	@for t in $(subst |, ,$(SMOKE)); do grep -q "^func $$t(" scripts/e2e/*_test.go || { echo "scripts/e2e has no $$t: update SMOKE in the Makefile" >&2; exit 1; }; done
	$(E2E) -timeout 20m -run '^($(SMOKE))$$' ./scripts/e2e

test-e2e: ## slow tier: all other end-to-end tests, on clusters of the built programs
	$(E2E) -timeout 40m -skip '^($(SMOKE))$$' ./scripts/e2e

WITH_ENGINE = go run -race ./scripts/with-engine -store '$(STORE)'

test-containerd: ## slow tier: engine, images and volumes on the Docker of Debian 13 with the containerd image store; STORE=classic for the other
	@command -v docker-registry >/dev/null || { echo 'docker-registry is missing: apt install docker-registry' >&2; exit 1; }
	@grep -q '^func TestVolumeScopes(' scripts/e2e/*_test.go || { echo 'scripts/e2e has no TestVolumeScopes: update CONTAINERD_E2E in the Makefile' >&2; exit 1; }
	$(RACED) $(WITH_ENGINE) go test -vet=off -race -count=1 -parallel 4 -timeout 20m ./agent/engine ./agent/images
	$(RACED) $(WITH_ENGINE) go test -vet=off -race -count=1 -parallel 100 -timeout 20m -run '^($(CONTAINERD_E2E))$$' ./scripts/e2e

test-machines: export ARCHS = $(shell go env GOHOSTARCH)
test-machines: package ## slow tier: the package on three machines, and two cases of chaos
	PACKAGE=$$(ls "$$PWD"/dist/orch_*_$(ARCHS).deb) $(RACED) go test -vet=off -race -count=1 -timeout 25m ./scripts/machines

test-installed: ## slow tier: the .deb and the .rpm in dist/ as people install them, after `make package`
	deb=$$(ls "$$PWD"/dist/orch_*_$$(go env GOHOSTARCH).deb) && PACKAGE=$$deb $(RACED) go test -vet=off -race -count=1 -timeout 25m -run TestInstalled ./scripts/e2e

lint: ## gofmt, go vet, staticcheck
	@test -z "$$(gofmt -l $(ROOMS))" || { echo "not gofmt'ed:"; gofmt -l $(ROOMS); exit 1; }
	$(STATIC) go vet ./...
	$(STATIC) go tool staticcheck ./...

check-api: ## compare the exported Go API with that of the releases
	$(STATIC) go run ./scripts/apicheck

check-aws: ## deploy/aws by OpenTofu and a stand-in of its provider, where OpenTofu is installed
	@scripts/check-aws

fuzz: ## the properties with CASES=10000 new cases each; then every fuzz target, 20 s each
	RAPID_CHECKS=$(or $(CASES),10000) $(STATIC) go test -vet=off -count=1 -timeout 0 $$(grep -rlF --include='*_test.go' rapid.Check $(ROOMS) | xargs dirname | sort -u | sed 's|^|./|')
	@for p in $$(go list ./...); do for f in $$(go test -list '^Fuzz' $$p | grep ^Fuzz); do \
		echo "$$p $$f"; go test -run '^$$' -fuzz "^$$f$$" -fuzztime 20s $$p || exit 1; done; done

bench: ## Go benchmarks: the pick of a request, turns and snapshots of the state, the engine
	go test -run '^$$' -bench . -benchmem ./proxy ./fsm ./agent/engine

bench-repair: build image ## 20 kills, crashes and lost leaders each: median and worst time to repair, and the cost at rest; ARGS='-profile cloud -runs 0'
	@$(STATIC) go run ./scripts/bench/repair $(ARGS)

bench-chaos: ## times of repair on three machines, under load, beside their bounds; RUNS=10 PROFILE=lan, CASE=timed-kill for one
	@go run ./scripts/chaos/run -runs '$(or $(RUNS),10)' -case '$(CASE)' -seed '$(SEED)' -profile '$(or $(PROFILE),lan)'

bench-acts: bin/acts ## the photo service alone, on SQLite and PostgreSQL: pages, uploads, memory; ARGS='-flood 0', -help lists them
	@go run ./scripts/bench/acts $(ARGS)

bench-images: ## images to three nodes with engines of their own, beside docker save and load
	@go run ./scripts/bench/images

bench-volumes: ## a copy of a volume beside rsync -a; ARGS='-memory-files 1000000', -help lists them
	@$(STATIC) go run ./scripts/bench/volumes $(ARGS)

bench-proxy: ## the proxy against HAProxy, nginx and Caddy, as far as they are installed; ARGS='-loads small -rounds 5', -help lists them
	@$(STATIC) go run ./scripts/bench/proxy $(ARGS)

simulate: ## the leader alone with 100 nodes and 1,000 rows: each of its passes, and how many containers it can poll; ARGS='-span 20s', -help lists them
	@$(STATIC) go run ./scripts/bench/leader $(ARGS)

load: ## visit the service on 127.0.0.1 as people do, in bursts; ARGS='-for 10m -rate 20', -help lists them
	@go run ./scripts/load $(ARGS)

clean: ## remove what was built
	rm -rf bin dist artifacts
