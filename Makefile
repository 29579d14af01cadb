SHELL       := bash
.SHELLFLAGS := -euo pipefail -c

FUZZTIME ?= 10s
# Built from tools/linter/go.mod, so that it stays out of the module graph of our users.
LINTER   ?= go tool -modfile=tools/linter/go.mod golangci-lint
SEED     ?= 1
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
	CGO_ENABLED=0 go build -trimpath -o bin/manykv ./cmd/manykv

# The tests of test-wasm and test-clusters, which neither test nor test-slow repeats.
GUEST_TESTS   := TestConformance|TestGoGuest|TestGoFunctions|TestGoWatcher|TestGoFiles|TestGuestbook
CLUSTER_TESTS := TestKillAll|TestKillUnderLoad

.PHONY: test
test: ## run the tests, except slow scenarios (about 3 minutes)
	@tools/scripts/test.sh quick '$(GUEST_TESTS)|$(CLUSTER_TESTS)'

# A test builds this guest. It should find the compiled packages in the cache, since clusters are running by then.
.PHONY: test-slow
test-slow: ## run the slow scenarios: the tests that call testkit.Slow (minutes)
	CGO_ENABLED=0 GOOS=wasip1 GOARCH=wasm go build -trimpath -buildmode=c-shared -o /dev/null ./wasi/testdata/goguest
	@tools/scripts/test.sh slow '$(GUEST_TESTS)|$(CLUSTER_TESTS)'

# Where goroutines share the most data. Slow tests in these packages opt out with testkit.SkipIfShort, and fuzz
# targets don't run. Most tests of ./cluster are slow, so it has a list of those that run.
RACE         := ./client ./cluster/internal/... ./coordinator/... ./fsm/... ./gateway/admission ./gateway/http ./gateway/redis \
	./internal/admission ./internal/group ./internal/memory ./cmd/internal/server ./cmd/internal/status ./cmd/internal/terminal ./raftlog ./transport ./transport/raftnet
RACE_CLUSTER := StaleReads|Change|Follow|Watch|ThreeNodes|LeadershipMoves|NodeIsReplaced|BucketIsDeleted|MetricsCountWhatCallersDid|Scans

.PHONY: test-race
test-race: ## run the tests in which goroutines share data with the race detector (2 minutes; gcc)
	@for name in $(subst |, ,$(RACE_CLUSTER)); do grep -q "^func Test$$name(" cluster/*_test.go || { echo "RACE_CLUSTER: ./cluster has no Test$$name" >&2; exit 1; }; done
	CGO_ENABLED=1 go test -race -vet=off -timeout 30m -short -p 4 -run '^(Test|Example)' $(RACE)
	CGO_ENABLED=1 go test -race -vet=off -timeout 30m -short -parallel 5 -run '^Test($(RACE_CLUSTER))$$' ./cluster

.PHONY: lint
lint: ## check imports against the layers in ARCHITECTURE.md, check the style, and run golangci-lint
	go test -vet=off ./tools/layers ./tools/style
	$(LINTER) run

.PHONY: docs
docs: ## generate docs/commands.md, docs/metrics.md and docs/settings.md from the program
	for page in commands metrics settings; do go run ./cmd/manykv man --markdown $$page >docs/$$page.new && mv docs/$$page.new docs/$$page.md; done

.PHONY: fuzz
fuzz: ## run every fuzz target for FUZZTIME (10s)
	@listed=$$(go test -list '^Fuzz' ./...); \
	awk '/^Fuzz/ { target[n++] = $$1 } /^ok/ { for (i = 0; i < n; i++) print $$2, target[i]; n = 0 }' <<<"$$listed" \
		| while read -r package target; do \
			echo "== $$target of $$package"; \
			go test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 10x "$$package"; \
		done

.PHONY: demo
DEMO_FILES ?= $(shell go env GOROOT)/src
demo: build ## tour a local cluster with DEMO_FILES (Go's source code), checking every step
	tools/scripts/demo.sh bin/manykv $(DEMO_FILES)

.PHONY: sim
SEEDS ?= 1000
# Each simulation uses one processor.
sim: ## simulate SEEDS (1000) runs in virtual time (fewer of whole nodes), on simulated networks and disks (6 minutes)
	$(MAKE) --jobs=2 --output-sync sim-nodes sim-splits sim-full-disks sim-failovers sim-reads sim-crash sim-power-cuts sim-coordinator sim-log sim-store sim-recovery sim-bit-flips sim-disk sim-scale sim-health sim-backup sim-mutants

.PHONY: jepsen-smoke
jepsen-smoke: ## short form of jepsen, with fewer kinds of faults (a minute)
	@if [[ -n "$${MANYKV_CI_NO_JEPSEN:-}" ]]; then echo "left out: MANYKV_CI_NO_JEPSEN is set"; exit; fi; \
	go run -tags crashpoints ./cmd/jepsen run --time 60s --seed $(SEED) --no-clock --at-once 2 --tasks registers,adds,counters,redis,backup \
		--first 'power cut: all nodes' --dir "$$(mktemp -d)/smoke" \
		--faults 'partition: halves,partition: a leader alone,kill a leader,kill all nodes,pause two leaders,power cut: all nodes,power cut: a node,split a shard'

.PHONY: jepsen
jepsen: ## inject faults into a cluster, and check what clients saw (10 minutes; root, TUN, FUSE)
	go run -tags crashpoints ./cmd/jepsen run

.PHONY: test-upgrade
test-upgrade: ## run this version together with released ones: rolling upgrades, old data, clients and programs (16 minutes)
	go test ./jepsen/upgrade -vet=off -run '^TestReleases$$' -count=1 -v -timeout 30m $(UPGRADEFLAGS) -args -releases

include mk/*.mk
