# The part of the Makefile that divides the tests between the tiers of CI, and fetches programs that Debian lacks.
# It uses the Makefile's variables, and its paths are relative to the root of the repository.

### Run a part of test-system or race, as CI does

.PHONY: test-rounds race-concurrent race-other precompile-gate precompile-slow control-plane

# The quick tests that cost most at full size. SKIPROUNDS=1 makes test-system leave them to test-rounds.
ROUNDS := AgainstModel|DeadlocksAreExact|CostlyCases|CostlyEntries|InRandomHistories|SameAsGo
ROUNDS := $(ROUNDS)|FlightLeavesNothing|ShardsMoveAsLittle|RunLeadsAgain|FormInAnyOrder|RivalsWithAConstantValue

test-rounds: ## the part of test-system that repeats the most expensive quick tests with more rounds
	@$(QUICKTEST) -count=1 -run '$(ROUNDS)' $(QUICK)

# The packages whose goroutines interact on the path of a call.
CONCURRENT := ./client ./internal/rpc/pool ./internal/rpc/multistream ./internal/frontend/redis ./internal/server ./internal/server/keys \
	./internal/server/replica ./internal/server/stream ./raftstore ./raftstore/hraft

# The race detector has nothing to find in packages without goroutines, or in tests that mainly read source or run
# other programs. cluster-sim would trigger the harmless race that raftstore/hraft/doc.go describes.
PURE      := ./channel ./election ./latch ./limiter ./lock ./table ./internal/core/... ./internal/testenv/model ./test/sim ./test/jepsen-lite/report \
	$(addprefix ./internal/,cli/schedule platform/durable frontend/redis/script rpc/rpcerror server/apierror server/protocol server/redact)
HARNESSES := ./internal/testenv/arch ./internal/platform/buildinfo ./cmd/internal/clientmodule $(addprefix ./test/,cluster-sim/... compat crash differential docs drill e2e monitoring overlay planted quickstart stress)
OTHER      = $(call except,$(CONCURRENT) $(PURE) $(HARNESSES))

# Race builds share no packages with other builds, so they can use flags that compile faster.
RACEFLAGS = -race -gcflags=all=-dwarf=false -toolexec='"$(CURDIR)/.ci/toolexec"'

# With more than one CPU, Go's race detector has crashed when two timers of a testing/synctest bubble
# fire at once. By default it also delays each exit by a second, and some tests start hundreds of processes.
RACETEST = GORACE=atexit_sleep_ms=0 $(GOTEST) $(RACEFLAGS) $(OVERLAP) -cpu 1

race-concurrent: ## the part of race that covers the client, the server and the log
	$(RACETEST) $(CONCURRENT)

# TestNodes, in test/jepsen-lite/disk, mainly runs nodes that are built without the race detector.
race-other: ## the rest of race
	$(RACETEST) -skip '^TestNodes$$' $(OTHER)
	$(RACETEST) ./internal/core/machine -run TestSnapshotWhileApplying

# These fill the build cache for the last steps of each CI tier, while earlier tests wait.
precompile-gate:
	$(GO) list $(RACEFLAGS) -tags '$(TESTTAGS)' -export -test $(CONCURRENT) >/dev/null

precompile-slow:
	$(GO) list -tags onetcd,$(TESTTAGS) -export -test ./client >/dev/null
	dir=$$(mktemp -d) && trap 'rm -rf "$$dir"' EXIT && git archive $(RELEASE) | tar -x -C "$$dir" && \
		$(GO) list -C "$$dir" -export ./cmd/... ./client/... ./coordtest ./test/jepsen-lite >/dev/null
	$(GO) list $(RACEFLAGS) -tags '$(TESTTAGS)' -export -test $(OTHER) >/dev/null

# make test-python uses the free-threaded Python in PATH, or else that of conda-forge.
bin/python-%t/requirements.txt: test/requirements.txt
	rm -rf $(@D)
	@if python$*t -c '' 2>/dev/null; then python$*t -m venv $(@D); \
	elif command -v micromamba >/dev/null; then \
		micromamba create -q -y --no-pyc -p '$(CURDIR)/$(@D)' --override-channels -c conda-forge python-freethreading=$* pip; \
	else echo "Install python$*t, or install micromamba so that make can fetch it, or choose another version with FREETHREADED." >&2; exit 1; fi
	$(@D)/bin/python $(PIPINSTALL) -c $< pytest opentelemetry-sdk django pydantic
	cp $< $@

# Debian lacks the Kubernetes servers. Without micromamba, the tests look in PATH and report what is missing.
KUBERNETES   := 1.34
CONTROLPLANE  = PATH='$(CURDIR)/bin/kubernetes-$(KUBERNETES)/bin':"$$PATH"
control-plane:
	@if [ ! -x bin/kubernetes-$(KUBERNETES)/bin/kube-apiserver ] && command -v micromamba >/dev/null; then \
		micromamba create -q -y -p '$(CURDIR)/bin/kubernetes-$(KUBERNETES)' --override-channels -c conda-forge \
			kubernetes-server=$(KUBERNETES) kubernetes-client=$(KUBERNETES) etcd; \
	fi
