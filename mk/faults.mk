# Fault tests and simulations. `make jepsen` and `make sim` are in the Makefile.

.PHONY: test-clusters
test-clusters: ## kill and pause nodes during OPS (20,000) calls and five times as many increments, without root (5 minutes)
	go test ./jepsen -vet=off -run '^(TestLinearizable|TestExactlyOnce|$(CLUSTER_TESTS))$$' -count=1 -parallel 4 -timeout 30m \
		-args -seed $(SEED) -ops $(or $(OPS),20000) -increments $$((5 * $(or $(OPS),20000)))

.PHONY: test-clock
test-clock: ## check that a leader whose wall clock is a year ahead changes nothing (builds a Go runtime)
	go test ./jepsen -run '^(TestClockAhead|TestFastClock)$$' -count=1 -v -timeout 20m -args -clock

.PHONY: test-crash
CRASHPOINTS ?= CrashPoints
test-crash: ## kill a process at every named step of logs, votes, snapshots and installations (2 minutes)
	go test -tags crashpoints -vet=off -run '$(CRASHPOINTS)' -count=1 -v ./raftlog ./fsm ./cluster

.PHONY: test-crash-smoke
test-crash-smoke: ## short form of test-crash: dropping replicas and installing snapshots (half a minute)
	$(MAKE) test-crash CRASHPOINTS='CrashPoints/(restore|drop|install)'

.PHONY: jepsen-smoke
jepsen-smoke: ## short form of jepsen, with fewer kinds of faults (a minute)
	go run -tags crashpoints ./cmd/jepsen run --time 60s --seed $(or $(filter-out 0,$(SEED)),1) --no-clock --at-once 2 --tasks registers,adds,counters,expiry,redis,transactions,backup,typescript,python \
		--first 'power cut: all nodes' --dir "$$(mktemp -d)/smoke" \
		--faults 'partition: halves,partition: a leader alone,kill a leader,kill all nodes,pause two leaders,power cut: all nodes,power cut: a node,split a shard'

.PHONY: jepsen-storm
jepsen-storm: build ## check that five nodes recover while all clients reconnect, with everything on one core (90 seconds)
	MANYKV_SHARDS=16 go run -exec 'taskset -c 0' ./cmd/jepsen run --time 60s --seed $(SEED) --nodes 5 --at-once 1 \
		--binary bin/manykv --no-releases --first 'kill a majority' --faults 'kill a majority,partition: halves'

.PHONY: jepsen-full-disks
jepsen-full-disks: ## fill the disks of all nodes during calls at the limits (5 to 10 minutes; root, TUN, FUSE)
	go run -tags crashpoints ./cmd/jepsen run --time 5m --seed $(SEED) --no-releases --first 'limits: all disks are full' \
		--faults 'limits: all disks are full,kill a leader,power cut: all nodes,partition: a leader alone'

.PHONY: jepsen-limits
jepsen-limits: ## fill one disk and crash nodes during calls at the limits (10 to 15 minutes; root, TUN, FUSE)
	go run -tags crashpoints ./cmd/jepsen run --time 10m --seed $(SEED) --no-releases \
		--faults 'limits: one disk is full,limits: a crash during a large change,kill a leader,power cut: all nodes'

.PHONY: check-zones
check-zones: ## check that a get-many takes one round trip between zones, and that its values stay in one; count round trips of 40 ms (40 seconds; root, TUN)
	go run ./cmd/jepsen zones

.PHONY: jepsen-nightly
HOURS ?= 8
jepsen-nightly: ## fault runs for HOURS (8), of all kinds or ONLY one, such as growth
	go run -tags crashpoints ./cmd/jepsen nightly --hours $(HOURS) --seed $(SEED) --only '$(ONLY)'

.PHONY: jepsen-mutants
jepsen-mutants: ## check that the fault tests detect defects added on purpose (half an hour)
	go run -tags crashpoints ./cmd/jepsen mutants

sim-%:
	@tools/scripts/sim.sh $(SEED) $(SEEDS) $*

.PHONY: mutants
mutants: ## write bin/mutants/overlay.json, with which `go test -overlay` includes the seeded bugs
	go test ./jepsen/seededbug -vet=off -run '^TestPatchesApply$$' -count=1 -args -into $(CURDIR)/bin/mutants

.PHONY: sim-mutants
sim-mutants: mutants ## check that tests detect each seeded bug of healing, splits, restores and caches (minutes)
	go test ./jepsen/seededbug -vet=off -run Detected -count=1 -v -timeout 30m -args -plant
	go test ./cmd/manykv -overlay bin/mutants/overlay.json -vet=off -run '^TestRecoveryFromAPoisonedEntry$$' \
		-count=1 -v -args -seeded
