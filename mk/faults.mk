# Fault tests and simulations. `make jepsen` and `make sim` are in the Makefile.

.PHONY: test-clusters
test-clusters: ## kill and pause the processes of clusters under load (half a minute)
	go test -vet=off -parallel 4 -run '^(TestLinearizable|TestExactlyOnce|$(CLUSTER_TESTS))$$' ./jepsen

.PHONY: check-linearizable
check-linearizable: ## kill and pause nodes under load, and check what clients saw (2 minutes)
	go test ./jepsen -run '^TestLinearizable$$' -count=1 -v -args -ops 20000

.PHONY: test-exactly-once
test-exactly-once: ## check that 100,000 increments are exact despite kills, pauses and retries (minutes)
	go test ./jepsen -run '^TestExactlyOnce$$' -count=1 -v -timeout 30m -args -increments 100000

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
jepsen-nightly: ## fault runs of all kinds for HOURS (8), the first with SEED (1)
	go run -tags crashpoints ./cmd/jepsen nightly --hours $(HOURS) --seed $(SEED)

.PHONY: jepsen-growth
jepsen-growth: ## fault runs in which shards split and nodes join and leave (an hour)
	go run -tags crashpoints ./cmd/jepsen nightly --only growth --hours 1 --seed $(SEED)

.PHONY: jepsen-mutants
jepsen-mutants: ## check that the fault tests detect defects added on purpose (half an hour)
	go run -tags crashpoints ./cmd/jepsen mutants

.PHONY: sim-reads sim-crash sim-power-cuts sim-coordinator sim-log sim-store sim-recovery sim-bit-flips sim-splits sim-failovers sim-full-disks sim-disk sim-scale sim-health sim-backup
sim-reads:
	go test ./cluster/internal/readindex -run '^TestSimReads$$' -count=1 -args -sim.seeds $(SEEDS)
sim-crash:
	go test ./raftlog -run '^TestSimCrash$$' -count=1 -args -sim.seeds $(SEEDS)
sim-power-cuts:
	go test ./transport/raftnet -run '^TestSimPowerCuts$$' -count=1 -args -sim.seeds $$(($(SEEDS) / 3))
sim-coordinator:
	go test ./coordinator -run 'AreRightOrFail|AreWhole|AreHonest|AreHealed|AreExact|AreCountedOnce' -count=1 -v -rapid.checks=$$((5 * $(SEEDS) / 3))
sim-log:
	go test ./raftlog -run 'Model$$' -count=1 -v -rapid.checks=$$((2 * $(SEEDS) / 3))
sim-store:
	go test ./fsm ./fsm/catalogue -run 'Model$$|DoNotMatter' -count=1 -v -rapid.checks=$$(($(SEEDS) / 6))
sim-recovery:
	go test ./cmd/internal/recovery -run '^TestSimRecovery' -count=1 -timeout 3h -args -sim.seeds $$(($(SEEDS) / 10))
sim-bit-flips:
	go test ./cluster/internal/datadir -run '^TestSimFlippedBits$$' -count=1 -timeout 3h -args -sim.seeds $$(($(SEEDS) / 10))
sim-splits:
	go test ./cluster/internal/replica -run '^TestSimSplits$$' -count=1 -timeout 3h -args -sim.seeds $$(($(SEEDS) / 10))
sim-failovers:
	go test ./cluster/internal/replica -run '^TestSimFailovers$$' -count=1 -timeout 3h -args -sim.seeds $$(($(SEEDS) / 20))
sim-full-disks:
	go test ./cluster -run '^TestSimFullDisks$$' -count=1 -timeout 6h -args -sim.seeds $$(($(SEEDS) / 40))
sim-scale:
	go test ./cluster/internal/controller ./cluster/internal/gossip -p 1 -run '^TestSimScale$$' -count=1 -v -args -scale
sim-health:
	go test ./internal/health -run '^TestSim' -count=1 -timeout 3h -args -sim.seeds $(SEEDS)
sim-backup:
	GOGC=400 go test ./cmd/internal/backup -run '^TestSimBackup$$' -count=1 -timeout 3h -args -sim.seeds $$(($(SEEDS) / 20))
sim-disk:
	go test ./jepsen/disk -run Model -count=1 -v

.PHONY: sim-nodes
sim-nodes: ## simulate whole nodes with overlapping faults: NODE_SEEDS (SEEDS / 20) runs of about 3 s, from seed FIRST (1)
	go test ./cmd/jepsen/nodesim -vet=off -run '^TestSimNodes$$' -count=1 -timeout 6h \
		-args -sim.first $(or $(FIRST),1) -sim.seeds $(or $(NODE_SEEDS),$$(($(SEEDS) / 20)))

.PHONY: mutants
mutants: ## write bin/mutants/overlay.json, with which `go test -overlay` includes the seeded bugs
	go test ./internal/seededbug -vet=off -run '^TestPatchesApply$$' -count=1 -args -into $(CURDIR)/bin/mutants

.PHONY: sim-mutants
sim-mutants: mutants ## check that tests detect each seeded bug of healing, splits, restores and caches (minutes)
	go test ./internal/seededbug -vet=off -run Detected -count=1 -v -timeout 30m -args -plant
	go test ./cmd/manykv -overlay bin/mutants/overlay.json -vet=off -run '^TestRecoveryFromAPoisonedEntry$$' \
		-count=1 -v -args -seeded
