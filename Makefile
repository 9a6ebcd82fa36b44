# `make` without a target lists the targets.

GO ?= go

# All targets compile with the same flags, so that each finds in Go's cache what another has compiled.
export GOFLAGS := $(GOFLAGS) -trimpath

# go.work joins the modules of the product, the tests and the examples. SOLO is Go without it: for what users
# get, for the module deploy, and for the tools, because Go refuses -modfile in a workspace.
ALL  := ./... ./test/... ./examples/...
SOLO := GOWORK=off $(GO)
TOOL := $(SOLO) tool -modfile='$(CURDIR)/tools/go.mod'

# Without debug information, linking takes two thirds of the time. go vet is part of `make lint`.
GOTEST := $(GO) test -vet=off -ldflags=-s

# The version of build and packages, such as v1.2.0. Without it, the programs tell the tag or the commit.
VERSION ?=
LDFLAGS := $(if $(VERSION),-X coordd.dev/internal/buildinfo.linked=$(VERSION))
# Go records the commit in a checkout, also if GOFLAGS says otherwise.
BUILDVCS := $(shell git rev-parse --verify --quiet HEAD >/dev/null 2>&1 && echo -buildvcs=true)

# Seconds for all fuzz targets together, and the least number of seconds and runs of the simulation.
FUZZTIME ?= 60
SIMTIME  ?= 20
SEEDS    ?= 10000

# For `make cluster-sim`: a case to repeat, such as CASE='seed=7 steps=0-3', and flags; test/cluster-sim/doc.go has examples.
CASE         ?=
CLUSTERFLAGS ?=

# Flags for coordd dev in `make run`, such as RUNFLAGS='--nodes 1'.
RUNFLAGS ?=

# Flags for `make bench` and `make bench-quick`, such as BENCHFLAGS='-release ca6b221'; test/bench/doc.go has examples.
BENCHFLAGS ?=

# Flags for `make screenshots` and `make bench-console`; test/console/doc.go has examples.
CONSOLEFLAGS ?=

# The Python that has pytest, mypy and flake8. Debian's packages are for the one in /usr/bin.
PYTHON ?= $(firstword $(wildcard /usr/bin/python3) python3)

# `make race` leaves out packages that have no goroutines, and the tests that mainly read sources or run programs
# that are built without the race detector. cluster-sim changes addresses of members, where raft has a harmless race.
NORACE := channel|election|latch|limiter|lock|table|internal/core(/.*)?|test/(sim|jepsen-lite/report)
NORACE := $(NORACE)|internal/(arch|buildinfo)|test/(cluster-sim(/.*)?|compat|crash|docs|e2e|overlay|planted|quickstart)
# SKIPRACE is a regular expression for further ones, such as SKIPRACE='examples/.*'.
RACE    = $$($(GO) list $(ALL) | grep -Ev '^coordd.dev/($(NORACE)$(if $(SKIPRACE),|$(SKIPRACE)))$$') $(ONLYRACE)
# ONLYRACE has the import paths of packages that `make test-system` leaves to `make race`.
SYSTEM  = $(if $(ONLYRACE),$(filter-out $(ONLYRACE),$(shell $(GO) list $(ALL))),$(ALL))
# The race detector needs cgo. The programs that the tests build keep the caller's setting, and so come from Go's cache.
RACETEST = CGO_ENABLED=1 $(GOTEST) -race -count=1 -cpu 1 -exec 'env CGO_ENABLED=$(CGO_ENABLED)'

# Many tests wait most of the time, so one more package runs than there are processors.
OVERLAP = -p $$(($$(getconf _NPROCESSORS_ONLN) + 1))

.DEFAULT_GOAL := help
# Number of random cases that `make exact` checks.
HISTORIES ?= 1000000

# Duration of `make jepsen-soak`, and the engine of the nodes: raft, etcd (inside the nodes) or
# etcd-external (processes of its own).
DURATION ?= 20m
ENGINE   ?= raft

# The releases whose nodes and clients `make compat` runs together with the present ones.
RELEASE  ?= b9daec5 ca6b221

# Where `make install` puts its files. DESTDIR is put before each path, for those who build packages of their own.
PREFIX  ?= /usr/local
DESTDIR ?=
prefix  = $(PREFIX)
bindir  = $(prefix)/bin
datadir = $(prefix)/share
mandir  = $(datadir)/man

# What `make packages` builds: ONLY=deb,goproxy (or rpm, tarball, image, wheel, npm), PLATFORMS=linux/amd64, and
# DIRTY=1 to build although files differ from the commit.
ONLY      ?=
PLATFORMS ?=
DIRTY     ?=

.PHONY: help build install uninstall packages run test test-binaries test-system test-clients test-packages test-redis test-console screenshots test-etcd race compile-race compile-releases client-tools fuzz exact abuse crash sim cluster-sim planted jepsen jepsen-soak compat lint lint-clients generate bench bench-libraries bench-quick bench-scale bench-console check clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## build bin/coordd and bin/coordctl
	$(SOLO) build $(BUILDVCS) -ldflags '$(LDFLAGS)' -o bin/ ./cmd/coordd ./cmd/coordctl

# The script gets the paths in its environment, so that they may contain any character. After `make build` it
# needs no Go, which root often lacks; so nothing outside a recipe of this file may run Go.
install uninstall: export DESTDIR := $(DESTDIR)
install uninstall: export VERSION := $(VERSION)
install uninstall: export MAKE := $(MAKE)
install uninstall: export bindir := $(bindir)
install uninstall: export datadir := $(datadir)
install uninstall: export mandir := $(mandir)

install: $(filter build,$(MAKECMDGOALS)) ## install the programs, manual pages and completions below PREFIX=/usr/local
	@sh deploy/install.sh install

uninstall: ## remove what make install has installed
	@sh deploy/install.sh uninstall

packages: ## build the packages for which this machine has the tools into dist/
	$(SOLO) run -C deploy ./packages -out ../dist $(if $(VERSION),-version '$(VERSION)') \
		$(if $(ONLY),-only '$(ONLY)') $(if $(PLATFORMS),-platforms '$(PLATFORMS)') $(if $(DIRTY),-dirty)

run: build ## start a development cluster of three nodes
	bin/coordd dev $(RUNFLAGS)

# The quick tier; package internal/testenv has its rules. It leaves out the commands, and the packages that
# contain etcd, which take long to link. GOGC=200 saves the compiler and the tests time.
QUICK = $$($(GO) list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Deps}}{{end}}' ./... \
	| grep -Ev '^coordd.dev/cmd/|go.etcd.io/etcd/' | cut -d ' ' -f 1)

test: export GOGC = 200
test: build ## run the quick tests, which need only Go
	RAPID_SEED=1 $(GOTEST) -short -skip '^Example' $(QUICK) ./test/sim
	$(GOTEST) -short -tags noetcd ./test/cluster-sim/world
	$(GOTEST) -count=1 ./test/quickstart -args -bin '$(CURDIR)/bin'

# These programs are linked once for all packages; see daemons.Build.
test-binaries:
	$(GO) build -ldflags=-s -o bin/test/ ./cmd/coordd ./cmd/coordctl

# -count=1: each run has new seeds, and Go's cache of results does not notice changes outside the module of a test.
test-system: export GOGC = 200
test-system: export TEST_BINARIES = $(CURDIR)/bin/test
test-system: test-binaries ## run all Go tests at full size, also those with real processes, ports and time
	$(GOTEST) -count=1 $(OVERLAP) -timeout 20m ./test/e2e ./cmd/... $(SYSTEM)

%/node_modules: %/package-lock.json
	cd $* && npm ci --ignore-scripts --no-audit --no-fund
	touch $@

# Debian lacks OpenTelemetry for Python. It is pure Python, so PYTHON can import it from an environment of conda-forge.
OPENTELEMETRY = PYTHONPATH='$(CURDIR)/bin/opentelemetry/lib/python3.11/site-packages'

client-tools: clients/typescript/node_modules test/hosts/testdata/node/node_modules
	@if $(OPENTELEMETRY) $(PYTHON) -c 'import opentelemetry.sdk.trace' 2>/dev/null; then :; \
	elif command -v micromamba >/dev/null; then \
		micromamba create -q -y -p '$(CURDIR)/bin/opentelemetry' -c conda-forge python=3.11 opentelemetry-sdk; \
	else \
		echo "The tests of Python's spans cannot run: install opentelemetry-sdk for $(PYTHON), or install micromamba, with which make gets it." >&2; \
		[ -z "$$CI" ]; \
	fi

test-clients: export COORDD_BINARY = $(CURDIR)/bin/test/coordd
test-clients: export TEST_BINARIES = $(CURDIR)/bin/test
test-clients: test-binaries client-tools ## test the clients for Python and TypeScript, also in frameworks and under faults
	cd clients/python && $(OPENTELEMETRY) $(PYTHON) -m pytest -q
	cd clients/typescript && npm test
	$(GOTEST) ./test/clients ./examples/recipes/go -count=1 -timeout 15m -args -full
	$(GOTEST) ./test/hosts -count=1 -v -timeout 15m -args -full -python '$(PYTHON)'

# -count=1: Go's cache of test results does not notice that the programs have changed.
# SKIPINSTALL is a regular expression for tests to leave out.
test-packages: export GOGC = 200
test-packages: clients/typescript/node_modules ## install the packages in small machines, and run the nodes of the manifests; needs root
	$(SOLO) test -C deploy -count=1 -vet=off -ldflags=-s -v -p 1 -parallel 12 -timeout 20m -skip '$(SKIPINSTALL)' ./install ./kubernetes -args -full
	$(SOLO) test -C deploy -count=1 -vet=off -ldflags=-s -timeout 5m ./packages

# Without npm, the tests of the libraries for Node.js say that they are missing.
test-redis: ## let Redis client libraries use a cluster whose leader is killed
	if command -v npm >/dev/null; then cd test/redis/testdata/clients && npm ci --ignore-scripts --no-audit --no-fund; fi
	$(GOTEST) ./test/redis -run TestClients -count=1 -v -timeout 10m -args -full

CONSOLETEST = TEST_BINARIES='$(CURDIR)/bin/test' $(GOTEST) ./test/console -tags chromium -count=1 -timeout 30m

test-console: test/console/testdata/axe/node_modules ## test the console in headless Chromium
	$(CONSOLETEST) -v

screenshots: ## make the pictures of the console in docs/images; takes three minutes
	$(CONSOLETEST) -v -run TestScreenshots -args -images '$(CURDIR)/docs/images' $(CONSOLEFLAGS)

# -count=1: Go's cache of test results does not notice a change of COORDD_ENGINE.
test-etcd: ## run the tests with real processes or real time on etcd
	COORDD_ENGINE=etcd $(GOTEST) -tags onetcd -count=1 -timeout 20m ./test/e2e ./test/fence ./test/docs ./test/jepsen-lite/load \
		./client ./cmd/coordctl ./internal/cli/... ./coordtest ./examples/...

# -cpu 1: with more processors, Go 1.26's race detector sometimes crashes when two timers of a
# testing/synctest bubble fire at once. Packages still run in parallel. Tests start their own binary hundreds of
# times, and by default the race detector lets each process sleep for a second when it exits.
race: export GORACE = atexit_sleep_ms=0
race: export GOGC = 200
race: ## run the tests under the race detector, with fewer rounds
	$(RACETEST) $(OVERLAP) -timeout 15m $(RACE)
	$(RACETEST) ./internal/core/machine -run TestSnapshotWhileApplying

# Compiles for `make race`, and links nothing. CI does this while other tests wait.
compile-race:
	CGO_ENABLED=1 $(GO) list -race -export -test $(RACE) >/dev/null

fuzz: ## run all fuzz targets for FUZZTIME=60 seconds together
	.ci/fuzz $(FUZZTIME)

exact: ## compare the deadlock search with an exhaustive one in HISTORIES=1000000 random cases
	$(GO) test ./internal/core/machine -run TestDeadlocksAreExact -histories $(HISTORIES) -timeout 60m

crash: ## kill nodes at each critical point of their code, and start them again
	$(GO) test ./test/crash -count=1 -v -timeout 30m -args -full

abuse: ## attack a cluster with many connections, streams and waiting calls while others use it
	$(GO) test ./test/e2e -run TestAttack -count=1 -v -timeout 15m -args -full

sim: ## simulate clients and cluster under faults: SEEDS=10000 runs or more, for SIMTIME=20 seconds
	$(GO) run ./test/sim -seeds $(SEEDS) -duration $(SIMTIME)s $(if $(SEED),-seed $(SEED))

cluster-sim: ## run real nodes and clients under faults in virtual time for a minute; CASE repeats a failure
	$(GO) run ./test/cluster-sim $(if $(SEED),-seed $(SEED)) $(if $(CASE),-case '$(CASE)') $(CLUSTERFLAGS)

planted: ## check that a test catches each known bug; PLANTED='lifo chan-*' selects some
	$(GO) run ./test/planted $(PLANTED)

jepsen: ## run a cluster under faults for two minutes and check the answers; ENGINE=raft, etcd or etcd-external
	$(GO) run ./test/jepsen-lite -engine $(ENGINE) $(if $(SEED),-seed $(SEED)) $(JEPSENFLAGS)

jepsen-soak: ## the same with five nodes for DURATION=20m; writes a report to jepsen-soak/
	$(GO) run ./test/jepsen-lite -engine $(ENGINE) -duration $(DURATION) -nodes 5 -out jepsen-soak $(if $(SEED),-seed $(SEED)) $(JEPSENFLAGS)

# In 75 seconds, a mixed cluster meets each of these faults, is upgraded, and runs for half a minute more.
compat: clients/typescript/node_modules ## check that data, API, commands, nodes and clients of earlier releases still work
	$(GOTEST) ./test/compat -count=1 -parallel 4 -timeout 30m -args -full
	for release in $(RELEASE); do \
		$(GO) run ./test/jepsen-lite -release $$release -seed 1 -duration 75s -faults 'process: *,network: leader alone' || exit; \
	done

# Compiles the releases for `make compat`, and links nothing. CI does this while other tests wait.
compile-releases:
	dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && for release in $(RELEASE); do \
		git archive --prefix=$$release/ $$release | tar -x -C "$$dir" && \
		$(SOLO) list -C "$$dir/$$release" -export ./cmd/... ./client/... ./coordtest >/dev/null || exit; \
	done && $(SOLO) list -C "$$dir/$$release" -export -tags failpoints ./cmd/coordd ./test/jepsen-lite >/dev/null

# Outside the workspace, the linter would compile the product again for the tests and for the examples. go list checks
# that their modules are complete without it.
lint: export GOGC = 200
lint: ## check format, golangci-lint and the .proto files
	@unformatted=$$(gofmt -l .); if [ -n "$$unformatted" ]; then echo "not formatted; run gofmt -w:"; echo "$$unformatted"; exit 1; fi
	for module in . test examples; do $(SOLO) list -C $$module -deps -test ./... >/dev/null || exit; done
	linter=$$($(TOOL) -n golangci-lint) && "$$linter" run $(ALL)
	cd deploy && $(TOOL) golangci-lint run ./...
	cd api && $(TOOL) buf lint

lint-clients: clients/typescript/node_modules ## check Python and TypeScript with their linters and type checkers
	cd clients/python && $(PYTHON) -m flake8 . ../../test/bench ../../test/clients ../../test/compat/samples ../../examples/recipes/python ../../deploy/install/testdata
	cd clients/python && $(PYTHON) -m flake8 --extend-ignore D1 ../../test/hosts/testdata/python
	cd clients/python && $(PYTHON) -m mypy
	cd clients/typescript && npm run build && npm run lint -- test/hosts test/bench

generate: ## generate the Go code of the protocol
	cd api && $(TOOL) buf generate

bench-libraries: clients/typescript/node_modules test/redis/testdata/clients/node_modules
	cd clients/typescript && npm run build

bench: ## measure everything in about half an hour, and compare with other systems; results in bench-results/
	if command -v npm >/dev/null; then $(MAKE) bench-libraries; fi
	$(GO) run ./test/bench -out bench-results -python '$(PYTHON)' $(BENCHFLAGS)

bench-quick: ## compare only Lock and Unlock with the locks of other systems
	$(GO) run ./test/bench -parts pairs -settings local $(BENCHFLAGS)

bench-scale: ## measure a million locks, snapshots, a restart, and 100,000 sessions
	$(GO) run ./test/bench -scale

bench-console: ## measure how fast the console's pages load, and what an open page costs a node
	$(CONSOLETEST) -run '^$$' -bench . -benchtime 1x -args $(CONSOLEFLAGS)

check: generate build lint lint-clients test test-system test-clients race fuzz sim ## run these targets, then check that the tree is clean
	@dirty=$$(git status --porcelain); if [ -n "$$dirty" ]; then echo "the tree is not clean:"; echo "$$dirty"; exit 1; fi

clean: ## remove the files of build, packages and run
	rm -rf bin dist coordd-data
