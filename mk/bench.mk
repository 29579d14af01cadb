# Benchmarks. They install no system packages.

bin/etcd: tools/bench/etcd/go.mod
	cd tools/bench/etcd && CGO_ENABLED=0 go build -trimpath -o ../../../bin/etcd go.etcd.io/etcd/server/v3

.PHONY: bench-compare
bench-compare: build bin/etcd ## compare manykv with Kvrocks, Valkey and etcd at 5 million pairs, and update docs/performance.md (25 minutes, 24 GiB of memory)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --etcd bin/etcd --into docs/performance.md $(BENCHFLAGS)

.PHONY: bench-large
bench-large: build ## load 50 million pairs into one node with 1 GiB of memory, read, kill it and read again (20 minutes, 30 GB of disk)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --large $(BENCHFLAGS)

.PHONY: bench-memory
bench-memory: build ## compare get-many with Kvrocks as data grows from 0.1 to 10 times a node's memory, and update docs/performance.md (25 minutes, 40 GB of disk)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --grow --into docs/performance.md $(BENCHFLAGS)

.PHONY: bench-baseline
bench-baseline: build ## compare three nodes with Valkey in reads, and with the manykv program BASELINE in sustained writes (10 minutes, 16 GiB of memory)
	@test -n "$(BASELINE)" || { echo "set BASELINE to the path of a manykv program" >&2; exit 2; }
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --baseline $(BASELINE) $(BENCHFLAGS)

GROWTH_RELEASE := 6c56f53a

# A release is measured with its own Go client, so its load program is built against its source.
bin/manykv-$(GROWTH_RELEASE)-load: $(wildcard tools/bench/load/*.go tools/bench/adapter/*.go)
	@release=$$(mktemp -d); trap 'rm -rf "$$release"' EXIT; export CGO_ENABLED=0; \
	git archive $(GROWTH_RELEASE) | tar -x -C $$release; \
	cp -r tools/bench/load tools/bench/adapter $$release/tools/bench; \
	go build -C $$release -trimpath -o $(CURDIR)/bin/manykv-$(GROWTH_RELEASE) ./cmd/manykv; \
	go build -C $$release/tools/bench -trimpath -o $(CURDIR)/$@ ./load

.PHONY: bench-growth
bench-growth: build bin/manykv-$(GROWTH_RELEASE)-load ## estimate the capacity of 3 to 24 nodes beside a release and Valkey, and update docs/performance.md (25 minutes, 12 GiB of memory)
	cd tools/bench && go build -o ../../bin/bench . && CGO_ENABLED=0 go build -trimpath -o ../../bin/manykv-load ./load
	bin/bench --growth --release bin/manykv-$(GROWTH_RELEASE) --into docs/performance.md $(BENCHFLAGS)

.PHONY: bench-redis
bench-redis: build ## compare the Redis port with Redis, and update docs/benchmarks.md (6 minutes)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --door --into docs/benchmarks.md $(BENCHFLAGS)

.PHONY: bench-pipelines
bench-pipelines: build ## measure common Redis pipelines beside Redis, and update docs/benchmarks.md (a minute)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --pipelines --into docs/benchmarks.md $(BENCHFLAGS)

.PHONY: bench-backup
bench-backup: build ## measure how much backups slow down get-many, at two rates (5 minutes)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --backups 32MiB,16MiB $(BENCHFLAGS)

.PHONY: bench-follow
bench-follow: build ## measure a continuous backup of 5 million pairs: its cost, gaps, size and replay (10 minutes, 20 GB of disk)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --follow $(BENCHFLAGS)

.PHONY: bench-import
bench-import: build ## measure import and restore of PAIRS pairs, by default 5 million, and small writes beside them (half an hour, 30 GB of disk)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --import $(or $(PAIRS),5000000) $(BENCHFLAGS)

.PHONY: bench-overload
bench-overload: build ## offer three times the best rate of writes, and small changes beside large ones (2 minutes)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --overload $(BENCHFLAGS)

.PHONY: bench-slow
bench-slow: build ## measure what one slow node costs, and update docs/performance.md (7 minutes; root, TUN, FUSE)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --slow faults --dir bin/slow --into docs/performance.md $(BENCHFLAGS)

.PHONY: bench-slow-etcd
bench-slow-etcd: bin/etcd ## add etcd with a slow leader to the results of bench-slow (2.5 minutes; root, TUN, FUSE)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --slow etcd --etcd bin/etcd --dir bin/slow --into docs/performance.md $(BENCHFLAGS)

.PHONY: bench-false-alarms
bench-false-alarms: build ## check that no node is called slow under full load without a fault (10 minutes; root, TUN)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --slow false-alarms $(BENCHFLAGS)

.PHONY: bench-watch
bench-watch: build ## measure how much 1,000 watchers slow down writers, and how late events arrive (2 minutes)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --watchers 1000 $(BENCHFLAGS)

.PHONY: bench-shards
bench-shards: build ## compare 6, 12 and 64 shards: set-many, get-many, idle nodes (7 minutes)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --each-shards 6,12,64 $(BENCHFLAGS)

.PHONY: bench-carriers
bench-carriers: ## compare TCP and QUIC on good, slow and lossy networks (8 minutes; root, TUN)
	go run ./cmd/jepsen carriers $(BENCHFLAGS)

.PHONY: bench-catchup
bench-catchup: ## measure how nodes catch up; BENCHFLAGS=maintenance restarts, adds and loses nodes at 40 million pairs (7 and 22 minutes, 30 GB of disk; root, TUN)
	go run ./cmd/jepsen catchup $(BENCHFLAGS)

WASM_RELEASE := 6c56f53a
WASM_GUESTS  ?= examples/visitors-rust/visitors.wasm bin/guests/visitors-js.wasm

.PHONY: bench-wasm-serve
bench-wasm-serve: build $(WASM_GUESTS) ## compare the requests per second and peak memory of wasm serve with a release, or with the program BASELINE (2 minutes)
	@[[ -n "$(BASELINE)" || -x bin/manykv-$(WASM_RELEASE) ]] || { release=$$(mktemp -d); trap 'rm -rf "$$release"' EXIT; \
		git archive $(WASM_RELEASE) | tar -x -C $$release; \
		CGO_ENABLED=0 go build -C $$release -trimpath -o $(CURDIR)/bin/manykv-$(WASM_RELEASE) ./cmd/manykv; }
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --wasm $$(echo $(WASM_GUESTS) | tr ' ' ,) --release $(or $(BASELINE),bin/manykv-$(WASM_RELEASE)) $(BENCHFLAGS)

.PHONY: bench-wasm
bench-wasm: guests bench-wasm-serve ## run bench-wasm-serve, and measure calls and instances of WebAssembly guests, compared with the first release (5 minutes)
	@release=$$(mktemp -d); trap 'rm -rf "$$release"' EXIT; \
	git archive 3fd9016 | tar -x -C $$release; \
	(cd $$release && go test -c -vet=off -o first.test ./wasi); go test -c -vet=off -o $$release/this.test ./wasi; \
	for round in 1 2 3; do for version in first this; do \
		echo "$$version version:"; \
		(if [[ $$version = first ]]; then cd $$release; fi; cd wasi; \
			$$release/$$version.test -test.run '^$$' -test.bench 'Guest|Instantiate' -test.benchmem | grep ns/op); \
	done; done
	go test ./wasi -run '^$$' -bench Cluster -benchmem
	go test ./wasi -run '^$$' -bench BatchGain -benchtime 500x
	go test ./wasi/web -run '^$$' -bench Request -args -component $(CURDIR)/bin/guests/visitors-js.wasm
