# Run `make` to list the targets. Each section begins with the variables that you can set.

GO ?= go

# The interpreter from which make creates bin/venv, the virtual environment for everything that runs the Python client.
PYTHON ?= python3.15

# Two test packages use SQLite. Linking the system's library, if there is one, saves a minute of compiling.
# A -tags flag replaces the tags in GOFLAGS, so TESTTAGS repeats them.
TESTTAGS := $(patsubst -tags=%,%,$(lastword $(filter -tags=%,$(GOFLAGS)))),$(if $(wildcard /usr/include/sqlite3.h),libsqlite3)

# All targets compile with the same flags, so that they share Go's build cache.
export GOFLAGS := $(GOFLAGS) -trimpath

# go.work joins the product, the tests and the examples. SOLO is Go without the workspace: for the programs
# that users get, and for the deploy module.
ALL  := ./... ./test/... ./examples/...
SOLO := GOWORK=off $(GO)

# $(call except,PACKAGES) lists the workspace's other packages.
except = $$($(GO) list $(ALL) | grep -vxF "$$($(GO) list $(1))")

# go vet is part of `make lint`. Linking is a third faster without debug information.
TESTFLAGS := -vet=off -ldflags=-s

# Go's cache of test results ignores new seeds and changes outside a test's module, so GOTEST bypasses it.
GOTEST := $(GO) test $(TESTFLAGS) -tags '$(TESTTAGS)' -count=1 -timeout 30m

# Many tests mostly wait, so run one more package than there are CPUs.
OVERLAP = -p $$(($$(getconf _NPROCESSORS_ONLN) + 1))

# Trade memory for speed in the compiler, the linker, the linter and the tests.
test: export GOGC = 400
test-system test-rounds test-etcd test-packages test-kubernetes race-concurrent race-other lint: export GOGC = 200

.PHONY: help
help:
	@awk -F ':.*## ' '/^### / { print "\n" substr($$0, 5) } /^[a-z-]+:.*## / { printf "  make %-19s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

### Build, run and install

.PHONY: build run install uninstall packages client-module generate clean

# The version of the programs and packages, such as v1.2.0. By default, they report the tag or the commit.
VERSION ?=

# Flags for coordd dev, such as RUNFLAGS='--nodes 1'.
RUNFLAGS ?=

# Where `make install` puts its files. Packagers can prepend DESTDIR to each path.
PREFIX  ?= /usr/local
DESTDIR ?=
prefix  = $(PREFIX)
bindir  = $(prefix)/bin
datadir = $(prefix)/share
mandir  = $(datadir)/man

# What `make packages` builds: ONLY=deb,goproxy (or rpm, tarball, image, client-module, wheel, npm) and PLATFORMS=linux/amd64.
# DIRTY=1 allows uncommitted changes.
ONLY      ?=
PLATFORMS ?=
DIRTY     ?=

# Where `make client-module` writes the module.
DIR ?=

LDFLAGS := $(if $(VERSION),-X coordd.dev/internal/platform/buildinfo.linked=$(VERSION))
# In a checkout, record the commit even if GOFLAGS says otherwise.
BUILDVCS := $(shell git rev-parse --verify --quiet HEAD >/dev/null 2>&1 && echo -buildvcs=true)

build: ## build bin/coordd and bin/coordctl
	$(SOLO) build $(BUILDVCS) -ldflags '$(LDFLAGS)' -o bin/ ./cmd/coordd ./cmd/coordctl

run: build ## start a development cluster of three nodes
	bin/coordd dev $(RUNFLAGS)

# The script gets the paths in its environment, so they may contain any character. After `make build` it must
# work without Go, which root often lacks. This file may therefore run Go only in recipes.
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

# The path goes through the environment, so it may contain any character.
client-module: export CLIENT_MODULE_DIR := $(value DIR)
client-module: ## write a Go module with only the client, and few requirements, to DIR=/path/to/coordd-client
	@$(SOLO) run $(BUILDVCS) -ldflags '$(LDFLAGS)' ./cmd/internal/clientmodule "$$CLIENT_MODULE_DIR"

GENERATORS := tool-buf tool-protoc-gen-go tool-protoc-gen-go-grpc tool-protoc-gen-go-vtproto

generate: $(GENERATORS) ## generate the Go code of the protocol, the synchronous Python client and docs/settings.md
	cd api && ../bin/tools/buf generate
	$(PYTHON) clients/python/derive.py
	$(GO) test ./cmd/coordd -run TestSettingsPage -update

clean: ## remove the output of build, packages and run
	rm -rf bin dist coordd-data

### Test the Go code

.PHONY: test stress test-system test-etcd test-etcd-installed race

# The packages, tests and flags of `make stress`; test/stress/doc.go has examples.
PKG         ?= $(QUICK)
RUN         ?=
STRESSFLAGS ?=

# The quick tier; package internal/testenv has its rules. It omits the commands and the packages that import
# etcd, which are slow to link.
HEAVY  := $(addprefix coordd.dev/,cmd/coord% coordtest/onetcd internal/node internal/node/etcd internal/node/etcdclient raftstore/etcdlog)
TESTED  = $(shell $(GO) list -e -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./...)
QUICK   = ./test/cluster-sim/world ./test/sim ./test/differential $(filter-out $(HEAVY),$(TESTED))

# Linking the quick tests takes almost as long as running them. With -o, Go keeps the binaries and relinks only those
# that are out of date. All targets that use them must pass the same build flags.
QUICKTEST := $(GO) test $(TESTFLAGS) -timeout 30m -o bin/test/quick/

test stress: export RAPID_SEED = 1

# Packages run in parallel, so more threads per package only add overhead. test-system and stress use several.
test: build ## run the quick tests with fixed seeds, which need only Go
	$(info Compiling and running the quick tests.)
	@$(QUICKTEST) -cpu 1 -short -skip '^Example' $(QUICK)
	$(GOTEST) ./test/quickstart -args -bin '$(CURDIR)/bin'

stress: ## repeat the quick tests to find flaky ones; PKG=./client and RUN=Flight select some
	@$(GO) run ./test/stress -run '$(value RUN)' $(STRESSFLAGS) $(PKG)

# The slowest packages come first.
test-system: test-binaries ## run all Go tests at full size with random seeds, including those with real processes, ports and time
	@$(GOTEST) $(OVERLAP) ./test/e2e ./test/docs ./cmd/coordctl ./cmd/coordd $(call except,$(QUICK)); status=$$?; \
		$(QUICKTEST) -count=1 $(OVERLAP) $(if $(SKIPROUNDS),-skip '$(ROUNDS)') $(QUICK) && exit $$status

ETCDTEST := COORDD_ENGINE=etcd $(GOTEST) -tags onetcd,$(TESTTAGS)

# The client's other tests do not depend on COORDD_ENGINE, and neither do the skipped tests.
test-etcd: test-binaries ## run the tests with real processes or real time on the etcd engine
	$(ETCDTEST) $(OVERLAP) -skip '^Test(Links|ReleasedLinks|CitedDocuments|Usage|ManualPages|Tutorial)$$' ./test/e2e ./test/docs ./cmd/coordctl \
		./test/jepsen-lite/load ./test/fence ./internal/cli/bench ./internal/cli/inspect ./coordtest ./examples/...
	$(ETCDTEST) ./client -run '^TestHammer' -skip WithFaults

test-etcd-installed: export TEST_ETCD ?= etcd
test-etcd-installed: test-binaries ## run the etcd engine's tests against the etcd in PATH, or the binary in TEST_ETCD
	$(ETCDTEST) ./test/e2e -run 'EtcdWithPassword|EtcdDownAndBack|EtcdMemberPaused|NewEtcd|TwoEtcds|HistoryCannotFillEtcd'
	$(GOTEST) ./raftstore/etcdlog

race: race-concurrent race-other ## run the tests under the race detector, with fewer rounds

### Test with other software

.PHONY: test-clients test-python test-hosts test-redis test-bench test-console screenshots test-packages test-kubernetes compat

# Flags for `make screenshots` and `make bench-console`; test/console/doc.go has examples.
CONSOLEFLAGS ?=

# The version of the free-threaded Python for `make test-python`. conda-forge has no such build of 3.15 yet.
FREETHREADED ?= 3.14

# JAVA=1 adds Jedis, Spring and ShedLock to `make test-redis`. It needs JDK 25 and Maven 3.10.
JAVA ?=

CONSOLETEST = $(GOTEST) ./test/console -tags chromium,$(TESTTAGS)

test-clients: test-binaries clients/typescript/node_modules venv ## test the Python and TypeScript clients, including under faults
	cd clients/python && python3 -m pytest -q
	cd clients/typescript && npm test
	$(GOTEST) ./test/clients ./examples/recipes/go -args -full

# test-clients runs the omitted tests, whose libraries need the GIL.
test-python: test-binaries venv bin/python-$(FREETHREADED)t/requirements.txt ## test the Python client without the GIL, and with libraries that patch threads and clocks
	cd clients/python && python3 -m pytest -q tests/libraries
	cd clients/python && ../../bin/python-$(FREETHREADED)t/bin/python -m pytest -q -k 'not (gevent or greenlet or postgres)'

test-hosts: test-binaries venv typescript test/hosts/testdata/node/node_modules ## test these clients in frameworks and behind proxies
	$(GOTEST) -v ./test/hosts -args -full

# Without npm, the tests of the Node.js libraries report that these are missing.
test-redis: ## run Redis client libraries against a cluster whose leader is killed; JAVA=1 adds those for Java, which need JDK 25 and Maven 3.10
	if command -v npm >/dev/null; then $(MAKE) test/redis/testdata/clients/node_modules; fi
	$(GOTEST) -v ./test/redis -run TestClients -args -full $(if $(filter 1,$(JAVA)),-java)

test-bench: test-binaries venv bench-libraries ## run each workload of the benchmark's part "speed" briefly, with all clients, JetStream and etcd
	$(GOTEST) ./test/bench -run 'TestSpeed$$' -args -full

test-console: test/console/testdata/axe/node_modules ## test the console in headless Chromium
	$(CONSOLETEST) -v

screenshots: ## update the pictures of the console in docs/images; takes three minutes
	$(CONSOLETEST) -v -run TestScreenshots -args -images '$(CURDIR)/docs/images' $(CONSOLEFLAGS)

# Without root, `GOWORK=off go test -C deploy ./...` runs the tests that need no containers.
test-packages: venv clients/typescript/node_modules ## install the packages in containers, run the manifests, and test the Go client with its oldest dependencies; needs root
	cd deploy && GOWORK=off $(GOTEST) -v -p 1 -parallel 12 ./install ./kubernetes -args -full
	cd deploy && GOWORK=off $(GOTEST) ./packages

test-kubernetes: control-plane venv typescript ## test the manifests and their manual against a real Kubernetes control plane; needs root
	cd deploy && $(CONTROLPLANE) GOWORK=off $(GOTEST) -v ./kubernetes -run TestControlPlane -args -control-plane

# The commit of the previous release; see test/compat/doc.go.
RELEASE := b101c7f6

# In 75 seconds, a mixed cluster meets each of these faults, is upgraded, and runs for another half minute.
compat: venv clients/typescript/node_modules ## check that the previous release's programs and nodes, and all stored data, still work
	$(GOTEST) ./test/compat -parallel 4 -args -full
	$(GO) run ./test/jepsen-lite -release $(RELEASE) -seed 1 -duration 75s -faults 'process: *,network: leader alone'

### Search for bugs

.PHONY: sim cluster-sim jepsen jepsen-soak crash abuse drill fuzz exact planted

# The first seed of sim, cluster-sim and jepsen. The default is random.
SEED ?=

# The engine of cluster-sim and jepsen: raft, etcd (embedded in the nodes) or etcd-external. drill accepts the first two.
ENGINE ?= raft

# A case for cluster-sim to repeat, such as CASE='seed=7 steps=0-3'.
CASE ?=

# More flags; test/cluster-sim/doc.go and test/jepsen-lite/doc.go have examples.
CLUSTERFLAGS ?=
JEPSENFLAGS  ?=

SEEDS     ?= 10000
SIMTIME   ?= 20
DURATION  ?= 20m
FUZZTIME  ?= 60
HISTORIES ?= 1000000
SWEEP     ?= 3

SEEDFLAG = $(if $(SEED),-seed $(SEED))

sim: ## simulate the core under faults, for at least SEEDS=10000 runs and SIMTIME=20 seconds
	$(GO) run ./test/sim -seeds $(SEEDS) -duration $(SIMTIME)s $(SEEDFLAG)

cluster-sim: ## run real nodes and clients under faults in virtual time for a minute; CASE repeats a failure
	$(GO) run ./test/cluster-sim -engine $(ENGINE) $(SEEDFLAG) $(if $(CASE),-case '$(CASE)') $(CLUSTERFLAGS)

jepsen: ## run a cluster under faults for two minutes and check the history; ENGINE=raft, etcd or etcd-external
	$(GO) run ./test/jepsen-lite -engine $(ENGINE) $(SEEDFLAG) $(JEPSENFLAGS)

jepsen-soak: ## the same with five nodes for DURATION=20m; writes a report to jepsen-soak/
	$(GO) run ./test/jepsen-lite -engine $(ENGINE) -duration $(DURATION) -nodes 5 -out jepsen-soak $(SEEDFLAG) $(JEPSENFLAGS)

crash: ## kill nodes at each critical point of their code, and fail their file operations; SWEEP=1000 fails them all
	$(GOTEST) -v ./test/crash -args -full
	$(GOTEST) -v -timeout 2h -parallel 4 ./test/jepsen-lite/disk -run TestSweep -args -sweep $(SWEEP)

abuse: ## flood a cluster with connections, streams and waiting calls while other clients use it
	$(GOTEST) -v ./test/e2e -run TestAttack -args -full

drill: test-binaries venv typescript ## check that real nodes and clients keep working unattended; RUN=TestSlow selects drills
	$(GOTEST) -v ./test/drill -parallel 5 -run '$(value RUN)' -args -full -engine $(ENGINE)

fuzz: ## run all fuzz targets for a total of FUZZTIME=60 seconds
	.ci/fuzz $(FUZZTIME)

exact: ## compare the deadlock search with an exhaustive one in HISTORIES=1000000 random cases
	$(GOTEST) ./internal/core/machine -run TestDeadlocksAreExact -timeout 60m -histories $(HISTORIES)

planted: ## check that a test catches each known bug; PLANTED='lifo chan-*' selects some
	$(GO) run ./test/planted $(PLANTED)

### Check the source

.PHONY: lint lint-clients check-generated cross check

# Cached findings contain absolute paths, so those from another checkout would not match the exclusions.
lint: export GOLANGCI_LINT_CACHE = $(CURDIR)/bin/lint-cache

# Outside the workspace, the linter would compile the product again for the tests and for the examples. go list
# checks that their modules are complete without the workspace.
lint: tool-golangci-lint tool-buf ## run gofmt, golangci-lint and buf, installing the last two on first use
	@unformatted=$$(gofmt -l .); if [ -n "$$unformatted" ]; then echo "not formatted; run gofmt -w:"; echo "$$unformatted"; exit 1; fi
	for module in . test examples; do $(SOLO) list -C $$module -deps -test ./... >/dev/null || exit; done
	bin/tools/golangci-lint run --build-tags 'chromium,$(TESTTAGS)' $(ALL)
	cd deploy && GOWORK=off ../bin/tools/golangci-lint run --build-tags '$(TESTTAGS)' ./...
	cd api && ../bin/tools/buf lint

lint-clients: venv typescript ## run the linters and type checkers for Python and TypeScript
	bin/venv/bin/ruff check clients/python deploy/install examples/recipes $(addprefix test/,bench clients compat drill hosts)
	cd clients/python && python3 -m mypy
	cd clients/typescript && npm run lint -- test/hosts test/bench test/compat/samples

# clients/python/tests/test_derive.py does the same for the Python client, and TestSettingsPage for docs/settings.md.
check-generated: $(GENERATORS) ## check that the Go code of the protocol is current, without changing it
	@dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && cp -R api "$$dir" && find "$$dir" -name '*.pb.go' -delete && \
		(cd api && ../bin/tools/buf generate -o "$$dir/api") && \
		{ diff -ru api "$$dir/api" || { echo "the generated code is out of date; run make generate" >&2; exit 1; }; }

cross: ## type-check the client and coordtest for Windows and macOS, and the programs for macOS
	$(GOTEST) -v ./internal/testenv/arch -run TestPlatforms -args -full

check: ## run the checks that gate each submission, without installing system packages
	+.ci/run local

### Measure

.PHONY: bench bench-quick bench-fleet bench-scale bench-console

# Flags for `make bench`, `bench-quick` and `bench-fleet`, such as BENCHFLAGS='-parts builds -release b101c7f6'; see test/bench/doc.go.
BENCHFLAGS ?=

# Redis, redis-py and ZooKeeper are measured if the Debian packages redis-server, python3-redis and zookeeper are installed.
# The setting that simulates latency needs Linux and iproute2.
bench: ## measure everything in about an hour, and compare with other systems; results in bench-results/
	if command -v npm >/dev/null; then $(MAKE) bench-libraries; fi
	if command -v $(PYTHON) >/dev/null; then $(MAKE) venv; fi
	$(GO) run ./test/bench -out bench-results $(BENCHFLAGS)

bench-quick: ## compare only Lock and Unlock with the locks of other systems
	$(GO) run ./test/bench -parts pairs -settings local $(BENCHFLAGS)

bench-fleet: ## check that 1,000 separate clients keep their locks through failovers, next to etcd
	if command -v npm >/dev/null; then $(MAKE) typescript; fi
	if command -v $(PYTHON) >/dev/null; then $(MAKE) venv; fi
	$(GO) run ./test/bench -fleet $(or $(FLEET),1000) $(BENCHFLAGS)

bench-scale: ## measure a million locks, snapshots, a restart, and 100,000 sessions
	$(GO) run ./test/bench -scale

bench-console: ## measure how fast the console's pages load, and what an open page costs a node
	$(CONSOLETEST) -run '^$$' -bench . -benchtime 1x -args $(CONSOLEFLAGS)

### Prepare other targets

.PHONY: test-binaries typescript venv bench-libraries

# All tests share these programs; see daemons.Build.
test-system test-etcd test-etcd-installed test-clients test-hosts test-bench drill compat: export TEST_BINARIES = $(CURDIR)/bin/test
test-clients test-python test-hosts: export COORDD_BINARY = $(CURDIR)/bin/test/coordd
test-binaries:
	$(GO) build -ldflags=-s -o bin/test/ ./cmd/coordd ./cmd/coordctl

tool-%:
	tools/build $*

%/node_modules: %/package-lock.json
	cd $* && npm ci --ignore-scripts --no-audit --no-fund
	touch $@

# The build writes index.mjs last.
typescript: clients/typescript/dist/index.mjs
clients/typescript/dist/index.mjs: clients/typescript/node_modules $(wildcard $(addprefix clients/typescript/,src src/* *.json bundle.mjs))
	cd clients/typescript && rm -f dist/index.mjs && npm run build

bench-libraries: typescript test/bench/driver/node_modules test/redis/testdata/clients/node_modules

# The tests run the python3 in PATH. To run one without make, activate the environment first.
test-clients test-python test-hosts test-bench test-packages test-kubernetes compat drill lint-clients bench bench-fleet: export PATH := $(CURDIR)/bin/venv/bin:$(PATH)

PIPINSTALL := -m pip install -q --disable-pip-version-check

# The copy of the requirements marks an environment as complete.
venv: bin/venv/requirements.txt ## create bin/venv for the tests that use Python; PYTHON=python3.15 names the interpreter
bin/venv/requirements.txt: test/requirements.txt
	rm -rf $(@D)
	$(PYTHON) -m venv $(@D)
	$(@D)/bin/python $(PIPINSTALL) -r $<
	cp $< $@

include .ci/tiers.mk
