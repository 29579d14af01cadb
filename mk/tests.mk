# Slow tests, and steps of .ci/run.

# This compiles packages and their tests into the build cache, without linking them.
PRECOMPILE := go list -export -test -f '{{""}}'

# .ci/run runs these targets ahead of the steps that need them. Fewer garbage collections make the compiler faster.
.PHONY: compile-slow compile-crash compile-deploy compile-race
compile-%: export GOGC := 400

# Tests also build this guest and this program. They should find the compiled packages in the cache, since clusters are running by then.
compile-slow:
	$(PRECOMPILE) ./...
	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -o /dev/null ./wasi/testdata/goguest
	$(PRECOMPILE) -tags crashpoints -test=false ./cmd/manykv
	cd tools/bench && $(PRECOMPILE) ./...

compile-crash:
	$(PRECOMPILE) -tags crashpoints ./raftlog ./fsm ./cluster
	$(PRECOMPILE) -tags crashpoints -test=false ./cmd/jepsen ./cmd/manykv

compile-deploy:
	for module in deploy/helm/check tools/image; do (cd $$module && $(PRECOMPILE) .); done

compile-race:
	CGO_ENABLED=1 $(PRECOMPILE) -race $(RACE) ./cluster

.PHONY: check-style
check-style: ## check imports against the layers in ARCHITECTURE.md, and the style; part of make lint (seconds)
	go test -vet=off ./tools/layers ./tools/style

.PHONY: check-allocations
check-allocations: ## check what cached reads allocate on three nodes (seconds; an idle machine)
	go test ./gateway/redis -vet=off -run '^$$' -bench AllocationBudgets -benchtime 1x

.PHONY: test-race-all
test-race-all: ## run every test with the race detector (hours; gcc)
	CGO_ENABLED=1 go test -race -vet=off -p 1 -timeout 60m -run . ./...

.PHONY: test-upgrade-smoke
test-upgrade-smoke: ## short form of test-upgrade, with one recovery and no mixed founders (2 minutes)
	$(MAKE) test-upgrade UPGRADEFLAGS=-short

# Its clusters mostly wait for elections, so several share a core.
.PHONY: test-stored
test-stored: ## migrate the stored data directories of every release, and restore its backups (2 minutes)
	go test ./jepsen/stored -vet=off -run . -count=1 -parallel 4 $(STOREDFLAGS)

.PHONY: stored-data
stored-data: ## add the data of a RELEASE, such as 1.6.0, to test-stored; FORMAT holds it at an older format, VARIANT is outsider or oversized, PROGRAM saves its build (2 minutes)
	go test ./jepsen/stored -vet=off -run '^TestGenerate$$' -count=1 -v -timeout 30m \
		-args -release '$(or $(RELEASE),$(error name a release, as in RELEASE=1.6.0))' -format $(or $(FORMAT),0) -variant '$(VARIANT)' -program '$(abspath $(PROGRAM))'

.PHONY: test-memory
MEMORY_PAIRS ?= 2000000
MEMORY_TIME  ?= 1m
test-memory: ## overload a node that has 1 GiB, and check its peak memory without cgo and with it (4 minutes; Linux, a C compiler)
	set -e; for cgo in 0 1; do \
		env -u GOGC -u GOMEMLIMIT CGO_ENABLED=$$cgo go test ./cmd/manykv -vet=off -run '^TestANodeStaysWithinItsMemory$$' -count=1 -v -timeout 30m -args -memory-pairs $(MEMORY_PAIRS) -memory-time $(MEMORY_TIME); \
	done

.PHONY: test-disks
test-disks: ## fill file systems of 2 GiB through the API, delete half, write again and verify every key (10 minutes; root, 16 GiB of memory)
	go test ./cluster -vet=off -run '^Test(AllDisksFill|OneDiskFills|ANewNodeMakesRoomOnFullDisks|AnotherProgramFillsAllDisks)$$' -count=1 -v -parallel 1 -timeout 30m -args -disk-mib 2048

.PHONY: test-buckets
BUCKETS ?= 10000
test-buckets: ## create, list, back up, restore and delete BUCKETS (10,000) ordered buckets, and print the times (2 minutes)
	go test ./cmd/manykv -vet=off -run '^TestManyBuckets$$' -count=1 -v -timeout 30m -args -buckets $(BUCKETS)

.PHONY: test-certificates
GENERATIONS ?= 300
test-certificates: ## replace certificates and CAs under load, GENERATIONS (300) times (10 minutes)
	go test ./cluster -run '^TestGenerationsOfCertificates$$' -count=1 -v -timeout 0 -args -generations $(GENERATIONS)

.PHONY: soak
SOAK ?= 45m
soak: ## churn keys and restart nodes for SOAK (45m), and check that memory, disk use, log entries and the cost of a start stay flat
	go test ./jepsen -run '^TestSoak$$' -count=1 -v -timeout 0 -args -soak $(SOAK)

.PHONY: test-load
test-load: ## write 2 GB to three nodes with 512 MiB each, and grow a cluster to 12 nodes without a failed call (4 minutes)
	go test ./jepsen -vet=off -run '^Test(Load|Growth)$$' -count=1 -v -timeout 30m -args -load 2147483648 -grow 12

.PHONY: nightly
nightly: ## run every check that .ci/run leaves out, with new seeds (a night; Debian, root)
	.ci/nightly
