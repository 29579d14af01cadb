# Benchmarks. They install no system packages. `make bench` prints the following lines.
#
#: make bench-NAME [BENCHFLAGS=...] runs a benchmark. It prints its results.
#:
#: compare       against Kvrocks, Valkey and etcd, with 5 million pairs (25 minutes, 24 GiB of memory)
#: memory        get-many against Kvrocks as the data outgrows memory (25 minutes, 40 GB of disk)
#: growth        the capacity of 3 to 24 nodes, against three nodes and Valkey (25 minutes, 12 GiB of memory)
#: mixes         shapes of production workloads and cached reads, against Valkey and a release (2 hours, 16 GiB of memory)
#: redis         commands and common pipelines on the Redis port, against Redis (6 minutes)
#: import        import and restore (10 minutes, 10 GB of disk)
#: steady        a light service beside bulk work and backups on cloud volumes, against Valkey and pacing's targets (22 minutes, 12 GiB of memory; root, FUSE, loop devices)
#: overload      three times the best rate of writes on each port, and small changes beside large ones (4 minutes)
#: slow          the cost of one slow node, against etcd (10 minutes; root, TUN, FUSE)
#: false-alarms  checks that full load makes no node count as slow (10 minutes; root, TUN)
#: clients       the TypeScript and Python clients, against node-redis and redis-py on the Redis port (a minute; node, micromamba)
#: wasm          wasm serve against a release, and the calls of guests (8 minutes; the tools of make guests)

BENCHMARKS    := compare memory growth mixes redis import steady overload slow false-alarms
BENCH_RELEASE := 1.6.0
BENCH_COMMIT  := b6fc9be3
# The manykv program to compare with. bench-growth and bench-mixes also need tools/bench/load, at this path plus -load.
BASELINE      ?= bin/manykv-$(BENCH_RELEASE)
WASM_GUESTS   ?= examples/visitors-rust/visitors.wasm bin/guests/visitors-js.wasm

.PHONY: bench bench-smoke bench-wasm $(BENCHMARKS:%=bench-%) bin/bench
bench: ## list the benchmarks; bench-NAME runs one
	@sed -n 's/^#: \{0,1\}//p' mk/bench.mk

bench-smoke: build bin/bench bin/etcd $(BASELINE) ## run every benchmark at a tiny size (up to 17 minutes; root, TUN, FUSE, loop devices, Redis, Valkey, Kvrocks)
	tools/bench/smoke.sh $(BASELINE) $(or $(ONLY),$(BENCHMARKS) wasm)

$(BENCHMARKS:%=bench-%): bench-%: build bin/bench
	bin/bench $* --etcd bin/etcd --release $(BASELINE) $(BENCH_OUTPUT) $(BENCHFLAGS)

bench-compare bench-slow: bin/etcd
bench-growth bench-mixes bench-steady: $(BASELINE)
bench-mixes bench-steady: BENCH_OUTPUT := --dir bin/results
bench-slow: BENCH_OUTPUT := --dir bin/slow

bench-wasm: build bin/bench $(BASELINE) $(WASM_GUESTS)
	bin/bench wasm --guests $$(echo $(WASM_GUESTS) | tr ' ' ,) --release $(BASELINE) $(BENCHFLAGS)
	go test ./wasi -run '^$$' -bench 'Guest|Instantiate|Cluster|CollectorDelay' -benchmem
	go test ./wasi -run '^$$' -bench BatchGain -benchtime 500x
	go test ./wasi/web -run '^$$' -bench Request -args -component $(abspath $(lastword $(WASM_GUESTS)))

bin/bench:
	CGO_ENABLED=0 go build -C tools/bench -trimpath -o ../../$@ .
	CGO_ENABLED=0 go build -C tools/bench -trimpath -o ../../bin/manykv-load ./load

bin/etcd: tools/bench/etcd/go.mod
	CGO_ENABLED=0 go build -C tools/bench/etcd -trimpath -o ../../../$@ go.etcd.io/etcd/server/v3

# A release is measured with its own Go client, so its load program is built against its source.
bin/manykv-$(BENCH_RELEASE): bin/manykv-%: $(wildcard tools/bench/mix/*.go tools/bench/load/*.go tools/bench/adapter/*.go)
	@release=$$(mktemp -d); trap 'rm -rf "$$release"' EXIT; export CGO_ENABLED=0; \
	git archive $(BENCH_COMMIT) | tar -x -C $$release; \
	rm -rf $$release/tools/bench/mix $$release/tools/bench/load $$release/tools/bench/adapter; \
	cp -r tools/bench/mix tools/bench/load tools/bench/adapter $$release/tools/bench; \
	go build -C $$release/tools/bench -trimpath -o $(CURDIR)/$@-load ./load; \
	go build -C $$release -trimpath -ldflags '-w -X main.release=v$*' -o $(CURDIR)/$@ ./cmd/manykv
