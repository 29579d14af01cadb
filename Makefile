SHELL       := bash
.SHELLFLAGS := -euo pipefail -c

# All targets, and the programs that tests build, compile alike and so share the build cache. Debug information would
# only slow down the compiler and the linker.
export GOFLAGS     := $(sort $(shell go env GOFLAGS) -trimpath -gcflags=all=-dwarf=false -ldflags=-w)
export CGO_ENABLED := 0

# Built from tools/linter/go.mod, so that it stays out of the module graph of our users.
LINTER   ?= go tool -modfile=tools/linter/go.mod golangci-lint
# The seed of simulations and fault runs. With 0, simulations use their usual seeds, and fault runs choose a new one.
SEED     ?= 0
LIST     := awk -F ':.*\#\# ' '/^[a-z0-9-]+:.*\#\# / { printf "make %-20s %s\n", $$1, $$2 }'

# The targets that a contributor needs are here. All others are in mk/.
.PHONY: help
help: ## list the common targets
	@$(LIST) Makefile

.PHONY: help-all
help-all: ## list all targets: slow tests, releases, WebAssembly guests, benchmarks
	@for file in $(MAKEFILE_LIST); do printf '\n%s\n' $$file; $(LIST) $$file; done

.PHONY: build
build: ## build bin/manykv
	GOGC=400 go build -o bin/manykv ./cmd/manykv

# The following three targets leave out what test-wasm, test-clusters, test-stored and sim run.
GUEST_TESTS   := TestGoGuest|TestGoFunctions|TestGoWatcher|TestGoFiles|TestGuestbook
CLUSTER_TESTS := TestKillAll|TestKillUnderLoad
SIM_TESTS     := TestClustersOfEverySizeKeepTheirCopysets|TestMessagesOfABatch

# Tests in real time mostly wait, so more of them run at once than there are cores. Fewer garbage collections and page
# faults make the compiler and the tests faster.
GO_TEST := GOGC=400 GODEBUG=madvdontneed=0 go test -vet=off -p 3 -parallel 4 -timeout 60m

# These packages test the README's promises on real nodes, and the path of a batch. Compiling takes most of the time of a
# first run, so the list is short.
CORE := ./jepsen ./client ./wasi ./coordinator ./kv ./sharding ./raftlog

.PHONY: test
test: ## test the batch calls on real nodes, from Go and a guest and with killed nodes, and the core packages (1 minute, once compiled)
	$(GO_TEST) -skip '^($(GUEST_TESTS)|$(CLUSTER_TESTS))$$' $(CORE)
	@echo "These were the core packages. make test-all tests the others too."

.PHONY: test-all
test-all: ## test all packages, except slow scenarios (5 minutes, once compiled)
	$(GO_TEST) -skip '^($(GUEST_TESTS)|$(CLUSTER_TESTS))$$' ./...

.PHONY: test-slow
test-slow: compile-slow ## test all packages, with slow scenarios (25 minutes)
	$(GO_TEST) -run . -skip '^($(GUEST_TESTS)|$(CLUSTER_TESTS)|$(SIM_TESTS)|TestStoredData)$$' ./...
	go test -C tools/bench -vet=off ./...

# Where goroutines share the most data. Tests that call testkit.Slow or testkit.SkipIfShort are left to
# test-race-all. Most tests of ./cluster are slow, so it has a list of those that run.
RACE         := ./client ./cluster/internal/... ./coordinator/... ./fsm/... ./gateway/guard ./gateway/http ./gateway/redis \
	./internal/background ./internal/coalesce ./internal/memory ./cmd/internal/server ./client/status ./internal/terminal ./raftlog ./transport ./transport/raftnet
RACE_CLUSTER := StaleReads|Change|Follow|Watch|ThreeNodes|LeadershipMoves|NodeIsReplaced|BucketIsDeleted|MetricsCountWhatCallersDid|Scans

.PHONY: test-race
test-race: ## run the tests in which goroutines share data with the race detector (10 minutes; gcc)
	@for name in $(subst |, ,$(RACE_CLUSTER)); do grep -q "^func Test$$name(" cluster/*_test.go || { echo "RACE_CLUSTER: ./cluster has no Test$$name" >&2; exit 1; }; done
	CGO_ENABLED=1 go test -race -vet=off -timeout 30m -short -p 4 -skip '^Fuzz' $(RACE)
	CGO_ENABLED=1 go test -race -vet=off -timeout 30m -short -parallel 5 -run '^Test($(RACE_CLUSTER))$$' ./cluster

.PHONY: lint
lint: check-style ## check imports against the layers in ARCHITECTURE.md, check the style, and run golangci-lint, go vet and go fix
	GOGC=400 GOMEMLIMIT=4GiB $(LINTER) run
	for module in jepsen/goredis tools/bench tools/image tools/interop; do GOGC=400 go vet -C $$module ./...; done
	for module in . deploy/helm/check jepsen/goredis tools/bench tools/image tools/interop; do GOGC=400 go fix -C $$module -diff ./...; done

.PHONY: docs
docs: ## generate docs/commands.md, docs/metrics.md and docs/settings.md from the program
	for page in commands metrics settings; do go run ./cmd/manykv man --markdown $$page >docs/$$page.new && mv docs/$$page.new docs/$$page.md; done

.PHONY: fuzz
fuzz: ## run the fuzz targets of all packages, or ONLY some, for FUZZTIME (10s) each
	@tools/scripts/fuzz.sh $(or $(FUZZTIME),10s) $(or $(ONLY),./...)

.PHONY: demo
DEMO_FILES ?= $(shell go env GOROOT)/src/net
demo: build ## run batches on three local nodes with DEMO_FILES (some of Go's source code), checking every step
	tools/scripts/demo.sh bin/manykv $(DEMO_FILES)

.PHONY: sim
SEEDS ?= 1000
sim: ## simulate SEEDS (1000) runs in virtual time, fewer of whole nodes; sim-NAME runs one simulation (10 minutes)
	@tools/scripts/sim.sh $(SEED) $(SEEDS)

.PHONY: jepsen
jepsen: ## inject faults into a cluster of NODES (3), and check what clients saw (10 minutes; root, TUN, FUSE)
	go run -tags crashpoints ./cmd/jepsen run --seed $(SEED) --nodes $(or $(NODES),3)

.PHONY: test-upgrade
test-upgrade: ## run this version beside the previous release: a rolling upgrade, its clients and programs, and recoveries (about 10 minutes)
	go test ./jepsen/upgrade -vet=off -run '^TestReleases$$' -count=1 -v -timeout 45m $(UPGRADEFLAGS) -args -releases

include mk/*.mk
