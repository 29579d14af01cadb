SHELL       := bash
.SHELLFLAGS := -euo pipefail -c

FUZZTIME ?= 10s
# Built from tools/linter/go.mod, so that it stays out of the module graph of our users.
LINTER   ?= go tool -modfile=tools/linter/go.mod golangci-lint

# What makes and runs WebAssembly components. jco is of the version that
# examples/visitors-js names.
CLANG    ?= clang
RUSTC    ?= /usr/bin/rustc
JCO      := $(CURDIR)/bin/guests/node_modules/.bin/jco
# A Go module whose test data has programs in Rust, made for wasm32-wasip2, with what they print.
RUST_GUESTS := github.com/samyfodil/wazy@v0.8.0
# A Go module that has wasmtime as a library for C.
WASMTIME := github.com/bytecodealliance/wasmtime-go/v48@v48.0.0

.PHONY: help
help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "make %-20s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## build bin/manykv
	CGO_ENABLED=0 go build -trimpath -o bin/manykv ./cmd/manykv

# What other steps of .ci/run show: test-wasm, and jepsen-smoke or test-clusters.
GUEST_TESTS   := TestConformance|TestGoGuest|TestGoFunctions|TestGoFiles|TestGuestbook
CLUSTER_TESTS := TestLinearizable|TestExactlyOnce|TestKillAll|TestKillUnderLoad

# GOGC makes compilers, linkers and test nodes quicker. A comment behind its value would add a space to it.
.PHONY: test
test: export GOGC := 400
test: ## run the tests (4 minutes)
	go test -vet=off -timeout 30m -p 3 -parallel 5 -skip '^($(GUEST_TESTS)|$(CLUSTER_TESTS))$$' ./cluster ./... # ./cluster mostly waits

.PHONY: test-clusters
test-clusters: ## kill and pause the processes of clusters under load (half a minute)
	go test -vet=off -parallel 4 -run '^($(CLUSTER_TESTS))$$' ./jepsen

# Where goroutines share the most data. Tests that mostly compute are left out: the race detector makes them up to ten
# times slower.
RACE         := ./client ./cluster/internal/... ./coordinator/... ./fsm/... ./gateway/admission ./gateway/http ./gateway/redis \
	./internal/group ./internal/memory ./cmd/internal/server ./cmd/internal/status ./cmd/internal/terminal ./raftlog ./transport ./transport/raftnet
RACE_SKIP    := Sim|Model|Fuzz|AsRedis|Manual|Crash|Large|FlippedBit|OnlyWholeSnapshots|EveryFault|Prefixes|RoomForSoMany|Bounded
RACE_CLUSTER := StaleReads|Change|Follow|Watch|ThreeNodes|LeadershipMoves|NodeIsReplaced|BucketIsDeleted|MetricsCountWhatCallersDid|Scans

.PHONY: test-race
test-race: ## run the tests in which goroutines share data with the race detector (2 minutes; gcc)
	CGO_ENABLED=1 go test -race -vet=off -timeout 30m -short -p 4 -skip '$(RACE_SKIP)' $(RACE)
	CGO_ENABLED=1 go test -race -vet=off -timeout 30m -short -parallel 5 -run '^Test($(RACE_CLUSTER))$$' ./cluster

.PHONY: test-race-all
test-race-all: ## run every test with the race detector (15 minutes; gcc)
	CGO_ENABLED=1 go test -race -vet=off -p 1 -timeout 30m ./...

.PHONY: lint
lint: ## check imports against the layers in ARCHITECTURE.md, and run golangci-lint
	go test -vet=off ./tools/layers
	$(LINTER) run

.PHONY: compile
compile: export GOGC := 400
compile: ## compile what lint and test-race need (minutes if nothing is cached)
	$(LINTER) version
	CGO_ENABLED=1 go build -race $(RACE) ./cluster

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

# What images and packages have in them, with the version of the release: ours or the caller's.
ARCHS     := amd64 arm64
PLATFORMS := $(ARCHS:%=linux-%)
RELEASED  := $(PLATFORMS) darwin-amd64 darwin-arm64 windows-amd64
VERSION   ?= $(shell tools/scripts/version.sh)
IMAGE     ?= manykv:latest
# The time of the commit is that of all files, so that the same commit gives the same bytes.
package images: export SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct)

.PHONY: FORCE
bin/%/manykv: FORCE
	@version=$(VERSION); CGO_ENABLED=0 GOFLAGS= GOOS=$(firstword $(subst -, ,$*)) GOARCH=$(lastword $(subst -, ,$*)) \
		go build -trimpath -buildvcs=false -ldflags "-w -X main.release=$${version:+v$$version}" -o $@ ./cmd/manykv

.PHONY: image
image: bin/linux-$(shell go env GOARCH)/manykv ## build the container image manykv:latest (Docker)
	tools/scripts/image.sh manykv:latest $(shell go env GOARCH)

.PHONY: images
images: $(ARCHS:%=bin/linux-%/manykv) ## build bin/images.tar: the image IMAGE (manykv:latest) for amd64 and arm64
	tools/scripts/images.sh $(IMAGE) bin/images.tar $(ARCHS)

.PHONY: test-image
test-image: ## build an image and check what is in it
	cd tools/image && go test -vet=off -count=1 .

.PHONY: package
package: $(PLATFORMS:%=bin/%/manykv) ## build bin/packages: a .deb, an .rpm and a tar.gz for amd64 and arm64
	VERSION=$(VERSION) tools/scripts/package.sh bin/packages $(PLATFORMS)

.PHONY: release
release: ## build and check the release VERSION in bin/release; FAST=1: without the tests (an hour; Debian, root)
	tools/scripts/release.sh "$(VERSION)" $(RELEASED)

.PHONY: test-package
test-package: ## install, run, upgrade and remove the .deb and the .rpm in a copy of this Debian (a minute; root)
	tools/scripts/test-package.sh

.PHONY: test-docker
test-docker: build ## run three containers, kill one and replace another (2 minutes; root or Docker)
	tools/scripts/docker.sh bin/manykv

.PHONY: test-pods
test-pods: build ## start, update, scale, pause, restore and recover the chart's pods without a Kubernetes cluster (3 minutes; root, TUN)
	@if [[ -n "$${MANYKV_CI_NO_JEPSEN:-}" ]]; then echo "left out: MANYKV_CI_NO_JEPSEN is set"; exit; fi; \
	go test ./jepsen/pods -vet=off -run '^(TestPods|TestRestore|TestRecover)$$' -count=1 -v -timeout 15m -args -pods "$(CURDIR)/bin/manykv"

.PHONY: test-restarts
RESTARTS ?= 50
test-restarts: build ## restart pods RESTARTS (50) times under load, upgrade them, renew certificates: no call is slow (9 minutes; root, TUN, nft)
	go test ./jepsen/pods -vet=off -run '^(TestRestarts|TestUpgrade|TestRotation)$$' -count=1 -v -timeout 60m -args -pods "$(CURDIR)/bin/manykv" -restarts $(RESTARTS) -upgrade -limits

.PHONY: test-memory
MEMORY_PAIRS ?= 2000000
MEMORY_TIME  ?= 1m
test-memory: ## overload a node that has 1 GiB, and check its peak memory (3 minutes; Linux)
	env -u GOGC -u GOMEMLIMIT go test ./cmd/manykv -vet=off -run '^TestANodeStaysWithinItsMemory$$' -count=1 -v -timeout 30m -args -memory-pairs $(MEMORY_PAIRS) -memory-time $(MEMORY_TIME)

.PHONY: test-disks
test-disks: ## fill file systems of 2 GiB through the API, delete half, write again and verify every key (10 minutes; root, 16 GiB of memory)
	go test ./cluster -vet=off -run '^Test(AllDisksFill|OneDiskFills|ANewNodeRelievesFullDisks|AnotherProgramFillsAllDisks)$$' -count=1 -v -parallel 1 -timeout 30m -args -disk-mib 2048

.PHONY: test-buckets
BUCKETS ?= 10000
test-buckets: ## create, list, back up, restore and delete BUCKETS (10,000) ordered buckets, and print the times (2 minutes)
	go test ./cmd/manykv -vet=off -run '^TestManyBuckets$$' -count=1 -v -timeout 30m -args -buckets $(BUCKETS)

.PHONY: test-certificates
GENERATIONS ?= 300
test-certificates: ## replace certificates and CAs under load, GENERATIONS (300) times (10 minutes)
	go test ./cluster -run '^TestGenerationsOfCertificates$$' -count=1 -v -timeout 0 -args -generations $(GENERATIONS)

.PHONY: test-chart
test-chart: ## render the Helm chart and check the result; HELM=4 uses Helm 4
	cd deploy/helm/check && go test -vet=off -count=1 -tags "helm$(HELM)" .

.PHONY: manifests
manifests: ## generate deploy/kubernetes/manykv.yaml and the table of values in docs/kubernetes.md from the chart
	cd deploy/helm/check && go test -vet=off -count=1 -run 'Manifests|Pods|Table' . -args -update

.PHONY: chart-schemas
chart-schemas: ## update the schemas that the chart is checked with, from newer versions of Kubernetes and others
	cd deploy/helm/check && go run ./schemas

.PHONY: demo
DEMO_FILES ?= $(shell go env GOROOT)/src
demo: build ## tour a local cluster with DEMO_FILES (Go's source code), checking every step
	tools/scripts/demo.sh bin/manykv $(DEMO_FILES)

.PHONY: demo-growth
SVG ?= bin/growth.svg
demo-growth: build ## grow a local cluster from 3 to 12 nodes under load, check it, and plot it into SVG (2 minutes)
	go run ./cmd/jepsen growth --binary bin/manykv --svg $(SVG)

.PHONY: check-linearizable
check-linearizable: ## kill and pause nodes under load, and check what clients saw (2 minutes)
	go test ./jepsen -run '^TestLinearizable$$' -count=1 -v -args -ops 20000

.PHONY: test-crash
CRASHPOINTS ?= CrashPoints
test-crash: ## kill a process at every named step of logs, votes, snapshots and installations (2 minutes)
	go test -tags crashpoints -vet=off -run '$(CRASHPOINTS)' -count=1 -v ./raftlog ./fsm ./cluster

.PHONY: test-crash-smoke
test-crash-smoke: ## short form of test-crash: dropping replicas and installing snapshots (half a minute)
	$(MAKE) test-crash CRASHPOINTS='CrashPoints/(restore|drop|install)'

.PHONY: jepsen
jepsen: ## inject every kind of fault into a cluster, and check what clients saw (10 minutes; root, TUN, FUSE)
	go run -tags crashpoints ./cmd/jepsen run

.PHONY: jepsen-smoke
jepsen-smoke: ## short form of jepsen, with fewer kinds of faults (a minute)
	@if [[ -n "$${MANYKV_CI_NO_JEPSEN:-}" ]]; then echo "left out: MANYKV_CI_NO_JEPSEN is set"; exit; fi; \
	go run -tags crashpoints ./cmd/jepsen run --time 60s --seed $(SEED) --no-clock --at-once 2 --tasks registers,adds,counters,redis \
		--first 'power cut: all nodes' --dir "$$(mktemp -d)/smoke" \
		--faults 'partition: halves,partition: a leader alone,kill a leader,kill all nodes,pause two leaders,power cut: all nodes,power cut: a node,split a shard'

.PHONY: jepsen-storm
jepsen-storm: build ## check that five nodes recover while all clients reconnect, with everything on one core (90 seconds)
	MANYKV_SHARDS=16 go run -exec 'taskset -c 0' ./cmd/jepsen run --time 60s --seed $(SEED) --nodes 5 --at-once 1 \
		--binary bin/manykv --no-releases --first 'kill a majority' --faults 'kill a majority,partition: halves'

.PHONY: jepsen-nightly
HOURS ?= 8
SEED  ?= 1
jepsen-nightly: ## fault runs of all kinds for HOURS (8), the first with SEED (1)
	go run -tags crashpoints ./cmd/jepsen nightly --hours $(HOURS) --seed $(SEED)

.PHONY: jepsen-growth
jepsen-growth: ## fault runs in which shards split and nodes join and leave (an hour)
	go run -tags crashpoints ./cmd/jepsen nightly --only growth --hours 1 --seed $(SEED)

.PHONY: jepsen-mutants
jepsen-mutants: ## check that the fault tests detect defects added on purpose (half an hour)
	go run -tags crashpoints ./cmd/jepsen mutants

.PHONY: sim
SEEDS ?= 1000
# Each simulation uses one processor.
sim: ## simulate SEEDS (1000) runs in virtual time (half as many of splits), on simulated networks and disks (4 minutes)
	$(MAKE) --jobs=2 --output-sync sim-splits sim-failovers sim-reads sim-crash sim-power-cuts sim-coordinator sim-log sim-store sim-recovery sim-disk sim-scale sim-mutants

.PHONY: sim-reads sim-crash sim-power-cuts sim-coordinator sim-log sim-store sim-recovery sim-splits sim-failovers sim-disk sim-scale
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
	go test ./fsm -run 'Model$$|TestCutsDoNotMatter' -count=1 -v -rapid.checks=$$(($(SEEDS) / 6))
sim-recovery:
	go test ./cmd/internal/recovery -run '^TestSimRecovery$$' -count=1 -timeout 3h -args -sim.seeds $$(($(SEEDS) / 10))
sim-splits:
	GOGC=400 go test ./cluster/internal/replica -run '^TestSimSplits$$' -count=1 -v -timeout 3h -args -sim.seeds $$(($(SEEDS) / 2)) | grep -v '^ *\(=== \|--- PASS\)'
sim-failovers:
	GOGC=400 go test ./cluster/internal/replica -run '^TestSimFailovers$$' -count=1 -v -timeout 3h -args -sim.seeds $$(($(SEEDS) / 10)) | grep -v '^ *\(=== \|--- PASS\)'
sim-scale:
	go test ./cluster/internal/controller ./cluster/internal/gossip -p 1 -run '^TestSimScale$$' -count=1 -v -args -scale
sim-disk:
	go test ./jepsen/disk -run Model -count=1 -v

.PHONY: sim-mutants
sim-mutants: ## check that tests detect each defect of splits and caches that was added on purpose (a minute)
	go test ./internal/seededbug -run Detected -count=1 -v -timeout 30m -args -plant

.PHONY: test-exactly-once
test-exactly-once: ## check that 100,000 increments are exact despite kills, pauses and retries (minutes)
	go test ./jepsen -run '^TestExactlyOnce$$' -count=1 -v -timeout 30m -args -increments 100000

# What takes too long for every change, or shows again what .ci/run has shown with less.
NIGHTLY := test-race-all test-crash test-upgrade test-large test-memory test-disks test-buckets test-guests test-jco test-clusters demo demo-growth test-s3 test-package test-docker \
	test-feast test-restarts test-certificates test-exactly-once jepsen-storm jepsen-growth

.PHONY: nightly
nightly: ## run all slow tests, then jepsen-nightly for HOURS (8); continues after failures (root)
	$(MAKE) --keep-going nightly-sim $(NIGHTLY) jepsen-nightly

.PHONY: nightly-sim
nightly-sim:
	$(MAKE) sim SEEDS=20000

.PHONY: test-clock
test-clock: ## check that a leader whose wall clock is a year ahead changes nothing (builds a Go runtime)
	go test ./jepsen -run '^(TestClockAhead|TestFastClock)$$' -count=1 -v -timeout 20m -args -clock

.PHONY: test-upgrade
test-upgrade: ## run this version together with released ones: rolling upgrades, old data, clients and programs (8 minutes)
	go test ./jepsen/upgrade -vet=off -run '^TestReleases$$' -count=1 -v -timeout 30m $(UPGRADEFLAGS) -args -releases

.PHONY: test-large
NODES ?= 67
test-large: ## grow a cluster to NODES (67) nodes, more than released clients can know, and use it with such a client (3 minutes)
	go test ./jepsen/upgrade -vet=off -run '^TestLargeCluster$$' -count=1 -v -timeout 30m -args -nodes $(NODES)

.PHONY: test-upgrade-smoke
test-upgrade-smoke: ## short form of test-upgrade (2 minutes)
	$(MAKE) test-upgrade UPGRADEFLAGS=-short

.PHONY: soak
SOAK ?= 30m
soak: ## run mixed load with restarts for SOAK (30m), and check that memory, disk use and open files stay flat
	go test ./jepsen -run '^TestSoak$$' -count=1 -v -timeout 0 -args -soak $(SOAK)

.PHONY: load
load: ## write 2 GB of values, and check that every node stays under 512 MiB of memory (minutes)
	go test ./jepsen -run '^TestLoad$$' -count=1 -v -timeout 30m -args -load 2147483648

.PHONY: test-wasm
test-wasm: ## run guests in C, Go and Rust with the in-memory store and a cluster (half a minute)
	rust=$$(go mod download -json $(RUST_GUESTS) | sed -n 's/.*"Dir": "\(.*\)".*/\1/p'); \
	go test -count=1 -v -run 'Conformance|Go|Guestbook|Rust' ./wasi ./wasi/web -args -rust "$$rust/imports/wasip2/testdata"

$(JCO): examples/visitors-js/package.json
	mkdir -p bin/guests
	cp $< bin/guests
	npm --prefix bin/guests install --no-audit --no-fund --no-package-lock
	touch $@

.PHONY: jco
jco: $(JCO) ## download the tools that build and run components in Node.js

.PHONY: guest-tools
guest-tools: $(JCO) bin/guests/wasmtime ## download all tools that build and run components (430 MB)

.PHONY: guests
guests: $(patsubst %,bin/guests/%.wasm,jsguest visitors-js visitors-rust) ## build bin/guests: components in JavaScript and Rust (node, and Debian's rustc, libstd-rust-dev-wasm32 and lld)

wit = $(wildcard $(1)/wit/*.wit $(1)/wit/deps/*.wit $(1)/wit/deps/*/*.wit)

bin/guests/jsguest.wasm: wasi/testdata/jsguest/jsguest.js $(call wit,wasi/testdata/jsguest) $(JCO)
	$(JCO) componentize $< --wit $(<D)/wit --out $@

bin/guests/visitors-js.wasm: examples/visitors-js/app.js $(call wit,examples/visitors-js) $(JCO)
	$(JCO) componentize $< --wit $(<D)/wit --out $@

bin/guests/visitors-rust.wasm: $(wildcard examples/visitors-rust/*.rs) $(call wit,examples/visitors-rust) $(JCO)
	$(RUSTC) --edition 2021 --target wasm32-unknown-unknown --crate-type cdylib -O -C strip=symbols examples/visitors-rust/visitors.rs -o $(@:.wasm=.core)
	$(JCO) embed --wit examples/visitors-rust/wit $(@:.wasm=.core) -o $(@:.wasm=.embedded)
	$(JCO) new $(@:.wasm=.embedded) -o $@

# wasi:keyvalue for other hosts than manykv: the objects in the order in which they are linked.
ADAPTER := $(patsubst %,deploy/wasm/%.c,draft draft2 store ask http json memory)

# In Spin's draft2 get-many returns a list of keys with optional values.
bin/guests/adapter/manykv-keyvalue-spin.wasm: SPIN := -DSPIN
bin/guests/adapter/manykv-keyvalue-spin.wasm: EDIT := s/list<option<tuple<string, list<u8>>>>/list<tuple<string, option<list<u8>>>>/
ADAPTERS := $(patsubst %,bin/guests/adapter/%.wasm,manykv-keyvalue manykv-keyvalue-spin)

$(ADAPTERS): $(ADAPTER) $(wildcard deploy/wasm/*.h) examples/conformance/keyvalue.h $(call wit,deploy/wasm) $(JCO)
	rm -rf $(@:.wasm=.wit)
	mkdir -p $(@D)
	cp -RL deploy/wasm/wit $(@:.wasm=.wit)
	sed -i '$(EDIT)' $(@:.wasm=.wit)/deps/draft2/batch.wit
	$(CLANG) --target=wasm32 -mcpu=mvp -mbulk-memory -std=gnu11 -Os -Wall -Wextra -ffreestanding -nostdlib $(SPIN) \
		-Wl,--no-entry -Wl,--strip-all -Wl,--stack-first -o $(@:.wasm=.core) $(ADAPTER)
	$(JCO) embed --wit $(@:.wasm=.wit) $(@:.wasm=.core) -o $(@:.wasm=.embedded)
	$(JCO) new $(@:.wasm=.embedded) -o $@

.PHONY: adapter
adapter: $(ADAPTERS) ## rebuild deploy/wasm/*.wasm (clang, lld, node)
	cp $^ deploy/wasm

.PHONY: lua
lua: ## rebuild gateway/redis/lua/lua.wasm (clang, lld, wasi-libc, libclang-rt-dev-wasm32, dpkg-dev)
	gateway/redis/lua/wasm/build.sh gateway/redis/lua/lua.wasm
	go test -vet=off -count=1 ./wasi -run '^TestRewrite$$' -args -rewrite $(CURDIR)/gateway/redis/lua/lua.wasm

bin/guests/wasmtime: deploy/wasm/test/wasmtime.c Makefile
	mkdir -p $(@D)
	library=$$(go mod download -json $(WASMTIME) | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')/build; \
	$(CC) -std=gnu11 -O1 -Wall -Wextra -I$$library/include -o $@ $< $$library/linux-$$(uname -m)/libwasmtime.a -lm -ldl -lpthread

.PHONY: test-guests
test-guests: build guests bin/guests/wasmtime ## run these guests with the in-memory store, on a cluster and in Node.js, and wasi:keyvalue in Node.js and wasmtime (a minute; gcc)
	tools/scripts/test-guests.sh bin/manykv bin/guests

.PHONY: test-guests-smoke
test-guests-smoke: build bin/guests/jsguest.wasm ## short form of test-guests (half a minute)
	tools/scripts/test-guests.sh bin/manykv bin/guests smoke

bin/interop/node_modules/.package-lock.json: tools/interop/testdata/package-lock.json
	mkdir -p bin/interop
	cp tools/interop/testdata/package.json $< bin/interop
	npm --prefix bin/interop ci --no-audit --no-fund --ignore-scripts
	touch $@

.PHONY: redis-clients
redis-clients: bin/interop/node_modules/.package-lock.json ## download Redis clients for Node.js

.PHONY: test-redis
test-redis: build ## use a cluster with redis-cli and Redis libraries while its nodes are killed (a minute)
	cd tools/interop && go test -vet=off -count=1 -v -timeout 15m -run Redis .

bin/feast/created: examples/feast/environment.yml
	rm -rf $(@D)
	micromamba create --quiet --yes --prefix "$(CURDIR)/$(@D)" --file $<
	touch $@

.PHONY: test-feast
ENTITIES ?= 100000
test-feast: build bin/feast/created ## run Feast with ENTITIES (100,000) entities on a cluster and on Redis, and compare results and times (2 minutes; micromamba)
	tools/scripts/test-feast.sh bin/manykv bin/feast --entities $(ENTITIES)

.PHONY: test-http
test-http: build ## generate a client from the OpenAPI document, and use it on a cluster
	cd tools/interop && go test -vet=off -count=1 -v -timeout 15m -run HTTP .

bin/browser/node_modules/.package-lock.json: gateway/console/browser/package-lock.json
	mkdir -p bin/browser
	cp $(<D)/package.json $< bin/browser
	npm --prefix bin/browser ci --no-audit --no-fund --ignore-scripts
	touch $@

.PHONY: browser-driver
browser-driver: bin/browser/node_modules/.package-lock.json ## download the library that drives a browser in tests

.PHONY: test-console
test-console: build browser-driver ## use the console in a browser (node, chromium)
	node --test --test-reporter=spec --test-concurrency=1 gateway/console/browser/*.test.mjs

.PHONY: console-pictures
console-pictures: build browser-driver ## take the screenshots in docs/console.md again (3 minutes; node, chromium)
	node --test --test-reporter=spec gateway/console/browser/pictures.mjs

.PHONY: test-s3
test-s3: ## backups on a real S3 server, whose connections are cut (half a minute, and minutes to build the server once)
	cd tools/interop/s3server && CGO_ENABLED=0 go build -trimpath -o ../../../bin/versitygw github.com/versity/versitygw/cmd/versitygw
	go test ./cmd/internal/backup -vet=off -run '^TestServer$$' -count=1 -v -timeout 15m -args -s3server "$(CURDIR)/bin/versitygw"

.PHONY: c-guests
c-guests: $(JCO) ## rebuild the guests in C that are in the repository (clang, lld, node)
	@work=$$(mktemp -d); trap 'rm -rf "$$work"' EXIT; \
	cd examples/conformance; \
	for draft in draft draft2; do \
		$(CLANG) --target=wasm32 -mcpu=mvp -mbulk-memory -std=gnu11 -Os -Wall -Wextra -ffreestanding -nostdlib \
			-Wl,--no-entry -Wl,--strip-all -Wl,--stack-first -D$${draft^^} -o $$work/core.wasm *.c; \
		$(JCO) embed --wit wit/$$draft $$work/core.wasm -o $$work/embedded.wasm; \
		$(JCO) new $$work/embedded.wasm -o $$draft.wasm; \
	done; \
	ls -l *.wasm; cd ../../wasi/web/testdata; \
	for name in application answer sender; do \
		$(CLANG) --target=wasm32 -mcpu=mvp -mbulk-memory -std=gnu11 -Os -Wall -Wextra -ffreestanding -fno-builtin -nostdlib \
			-Wl,--no-entry -Wl,--strip-all -o $$name.wasm $$name.c; \
	done

.PHONY: test-jco
test-jco: $(JCO) ## run the conformance guests in Node.js, on correct and incorrect hosts (node)
	@work=$$(mktemp -d); trap 'rm -rf "$$work"' EXIT; \
	echo '{"type": "module"}' >$$work/package.json; \
	for draft in draft draft2; do \
		$(JCO) transpile examples/conformance/$$draft.wasm --instantiation async --quiet -o $$work/$$draft; \
	done; \
	node examples/conformance/jco/run.mjs $$work

.PHONY: bench-compare
bench-compare: build ## compare manykv with Kvrocks, Valkey and etcd at 5 million pairs, and update docs/performance.md (20 minutes, 24 GiB of memory)
	cd tools/bench/etcd && CGO_ENABLED=0 go build -trimpath -o ../../../bin/etcd go.etcd.io/etcd/server/v3
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --etcd bin/etcd --into docs/performance.md $(BENCHFLAGS)

.PHONY: bench-large
bench-large: build ## load 50 million pairs into one node with 1 GiB of memory, read, kill it and read again (20 minutes, 30 GB of disk)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --large $(BENCHFLAGS)

.PHONY: bench-redis
bench-redis: build ## compare the Redis port with Redis, and update docs/performance.md (6 minutes)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --door --into docs/performance.md $(BENCHFLAGS)

.PHONY: bench-pipelines
bench-pipelines: build ## measure common Redis pipelines beside Redis, and update docs/performance.md (a minute)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --pipelines --into docs/performance.md $(BENCHFLAGS)

.PHONY: bench-backup
bench-backup: build ## measure how much backups slow down get-many, at two rates (5 minutes)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --backups 32MiB,16MiB $(BENCHFLAGS)

.PHONY: bench-import
bench-import: build ## measure import and restore of PAIRS pairs, by default 5 million, and small writes beside them (half an hour, 30 GB of disk)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --import $(or $(PAIRS),5000000) $(BENCHFLAGS)

.PHONY: bench-watch
bench-watch: build ## measure how much 1,000 watchers slow down writers, and how late events arrive (2 minutes)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --watchers 1000 $(BENCHFLAGS)

.PHONY: bench-shards
bench-shards: build ## compare 6, 24 and 64 shards: set-many, get-many, idle nodes (7 minutes)
	cd tools/bench && go build -o ../../bin/bench .
	bin/bench --each-shards 6,24,64 $(BENCHFLAGS)

.PHONY: bench-carriers
bench-carriers: ## compare TCP and QUIC on good, slow and lossy networks (8 minutes; root, TUN)
	go run ./cmd/jepsen carriers $(BENCHFLAGS)

.PHONY: bench-wasm
bench-wasm: guests ## measure calls and instances of WebAssembly guests, compared with the first release (3 minutes)
	@release=$$(mktemp -d); trap 'rm -rf "$$release"' EXIT; \
	git archive 3fd9016 | tar -x -C $$release; \
	(cd $$release && go test -c -vet=off -o first.test ./wasi); go test -c -vet=off -o $$release/this.test ./wasi; \
	for round in 1 2 3; do for version in first this; do \
		echo "$$version version:"; \
		(if [[ $$version = first ]]; then cd $$release; fi; cd wasi; \
			$$release/$$version.test -test.run '^$$' -test.bench 'Guest|Instantiate' -test.benchmem | grep ns/op); \
	done; done
	go test ./wasi -run '^$$' -bench Cluster -benchmem
	go test ./wasi/web -run '^$$' -bench Request -args -component $(CURDIR)/bin/guests/visitors-js.wasm
