# WebAssembly guests, the tools that build them, and their tests.

# What makes and runs WebAssembly components. jco is of the version that
# examples/visitors-js names.
CLANG    ?= clang
RUSTC    ?= /usr/bin/rustc
JCO      := $(CURDIR)/bin/guests/node_modules/.bin/jco
# A Go module whose test data has programs in Rust, made for wasm32-wasip2, with what they print.
RUST_GUESTS := github.com/samyfodil/wazy@v0.8.0
# A Go module that has wasmtime as a library for C.
WASMTIME := github.com/bytecodealliance/wasmtime-go/v48@v48.0.0

.PHONY: test-wasm
test-wasm: ## run guests in Go and Rust with the in-memory store and a cluster; make test runs those in C (half a minute)
	rust=$$(go mod download -json $(RUST_GUESTS) | sed -n 's/.*"Dir": "\(.*\)".*/\1/p'); \
	go test -vet=off -count=1 -v -run 'Go|Guestbook|Rust' ./wasi ./wasi/web -args -rust "$$rust/imports/wasip2/testdata"

$(JCO): examples/visitors-js/package.json
	mkdir -p bin/guests
	cp $< bin/guests
	npm --prefix bin/guests install --no-audit --no-fund --no-package-lock
	touch $@

.PHONY: jco
jco: $(JCO) ## download the tools that build and run components in Node.js

.PHONY: guests
guests: $(patsubst %,bin/guests/%.wasm,jsguest orders validator-js visitors-js visitors-rust) ## build bin/guests: components in JavaScript and Rust (node, and Debian's rustc, libstd-rust-dev-wasm32 and lld)

wit = $(wildcard $(1)/wit/*.wit $(1)/wit/deps/*.wit $(1)/wit/deps/*/*.wit)

bin/guests/jsguest.wasm: wasi/testdata/jsguest/jsguest.js $(call wit,wasi/testdata/jsguest) $(JCO)
	$(JCO) componentize $< --wit $(<D)/wit --out $@

JS_CHECKS := $(addprefix examples/visitors-js/,rolldown.config.js keyvalue.js)

bin/guests/visitors-js.wasm: examples/visitors-js/app.js $(JS_CHECKS) $(call wit,examples/visitors-js) $(JCO)
	$(JCO) componentize $< --bundle --bundle-config $(<D)/rolldown.config.js --wit $(<D)/wit --out $@

bin/guests/validator-js.wasm: examples/validator-js/validator.js $(JS_CHECKS) $(call wit,examples/validator-js) $(JCO)
	$(JCO) componentize $< --bundle --bundle-config $(<D)/rolldown.config.js --wit $(<D)/wit --out $@

bin/guests/orders.wasm: wasi/web/testdata/orders/orders.js $(call wit,wasi/web/testdata/orders) $(JCO)
	$(JCO) componentize $< --wit $(<D)/wit --out $@

# Builds the first prerequisite, with the WIT beside it.
define rust_component
$(RUSTC) --edition 2021 --target wasm32-unknown-unknown --crate-type cdylib -O -C strip=symbols $< -o $(@:.wasm=.core)
$(JCO) embed --wit $(<D)/wit $(@:.wasm=.core) -o $(@:.wasm=.embedded)
$(JCO) new $(@:.wasm=.embedded) -o $@
endef

bin/guests/visitors-rust.wasm: $(addprefix examples/visitors-rust/,visitors.rs bindings.rs) $(call wit,examples/visitors-rust) $(JCO)
	$(rust_component)

.PHONY: example-guest
example-guest: bin/guests/visitors-rust.wasm ## rebuild the guest that `manykv wasm example` writes (node, and Debian's rustc, libstd-rust-dev-wasm32 and lld)
	cp $< examples/visitors-rust/visitors.wasm

# wasi:keyvalue for other hosts than manykv: the objects in the order in which they are linked.
ADAPTER := $(patsubst %,wasi/adapters/src/%.c,draft draft2 store failover ask http settings json memory)

# In Spin's draft2 get-many returns a list of keys with optional values.
bin/guests/adapter/manykv-keyvalue-spin.wasm: SPIN := -DSPIN
bin/guests/adapter/manykv-keyvalue-spin.wasm: EDIT := s/list<option<tuple<string, list<u8>>>>/list<tuple<string, option<list<u8>>>>/
ADAPTERS := $(patsubst %,bin/guests/adapter/%.wasm,manykv-keyvalue manykv-keyvalue-spin)

$(ADAPTERS): $(ADAPTER) $(wildcard wasi/adapters/src/*.h) examples/conformance/keyvalue.h $(call wit,wasi/adapters/src) $(JCO)
	rm -rf $(@:.wasm=.wit)
	mkdir -p $(@D)
	cp -RL wasi/adapters/src/wit $(@:.wasm=.wit)
	sed -i '$(EDIT)' $(@:.wasm=.wit)/deps/draft2/batch.wit
	$(CLANG) --target=wasm32 -mcpu=mvp -mbulk-memory -std=gnu11 -Os -Wall -Wextra -ffreestanding -nostdlib $(SPIN) \
		-Wl,--no-entry -Wl,--strip-all -Wl,--stack-first -o $(@:.wasm=.core) $(ADAPTER)
	$(JCO) embed --wit $(@:.wasm=.wit) $(@:.wasm=.core) -o $(@:.wasm=.embedded)
	$(JCO) new $(@:.wasm=.embedded) -o $@

.PHONY: adapter
adapter: $(ADAPTERS) ## rebuild wasi/adapters from wasi/adapters/src (clang 14, lld, node)
	cp $^ wasi/adapters

.PHONY: lua
lua: bin/lua.wasm ## rebuild gateway/redis/lua/lua.wasm (Debian 12; the build names the packages that it needs)
	cp $< gateway/redis/lua/lua.wasm

.PHONY: check-lua
check-lua: bin/lua.wasm ## check that lua.wasm is exactly what its pinned source compiles to (a minute; Debian 12)
	cmp $< gateway/redis/lua/lua.wasm

.PHONY: bin/lua.wasm
bin/lua.wasm:
	mkdir -p $(@D)
	gateway/redis/lua/wasm/build.sh $@
	go test -vet=off -count=1 ./wasi -run '^TestRewrite$$' -args -rewrite $(CURDIR)/$@

bin/guests/wasmtime: wasi/adapters/src/test/wasmtime.c mk/guests.mk
	mkdir -p $(@D)
	library=$$(go mod download -json $(WASMTIME) | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')/build; \
	$(CC) -std=gnu11 -O1 -Wall -Wextra -I$$library/include -o $@ $< $$library/linux-$$(uname -m)/libwasmtime.a -lm -ldl -lpthread

# Guests that only other hosts run, once they are plugged.
FOREIGN := wasi/adapters/src/test

bin/guests/composed.wasm: $(FOREIGN)/composed.wat $(JCO)
	$(JCO) parse $< -o $@

bin/guests/quickjs.wasm: $(FOREIGN)/quickjs/cart.js $(call wit,$(FOREIGN)/quickjs) $(JCO)
	$(JCO) componentize $< --backend quickjs --wit $(<D)/wit --out $@

bin/guests/wasi03.wasm: $(FOREIGN)/wasi03/hits.rs $(call wit,$(FOREIGN)/wasi03) $(JCO)
	$(rust_component)

.PHONY: test-guests
test-guests: build guests $(patsubst %,bin/guests/%,wasmtime composed.wasm quickjs.wasm wasi03.wasm) ## run these guests with the in-memory store, on a cluster and in Node.js, and plugged guests in Node.js and wasmtime (three minutes; gcc)
	tools/scripts/test-guests.sh bin/manykv bin/guests
	go test -count=1 -v -run '^TestOrders' ./wasi/web -args -orders $(CURDIR)/bin/guests/orders.wasm -cache $(CURDIR)/bin/guests/cache

.PHONY: test-guests-smoke
test-guests-smoke: build bin/guests/jsguest.wasm ## short form of test-guests (half a minute)
	tools/scripts/test-guests.sh bin/manykv bin/guests smoke

.PHONY: test-watcher
test-watcher: build bin/guests/validator-js.wasm ## run a JavaScript watcher through an import of 100,000 pairs (two minutes; node)
	tools/scripts/test-watcher.sh bin/manykv bin/guests/validator-js.wasm

.PHONY: c-guests
c-guests: $(JCO) ## rebuild the guests in C and WAT that are in the repository (clang, lld, node)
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
	done; \
	for name in steps cgisteps; do $(JCO) parse $$name.wat -o $$name.wasm; done

.PHONY: test-jco
test-jco: $(JCO) ## run the conformance guests in Node.js, on correct and incorrect hosts (node)
	@work=$$(mktemp -d); trap 'rm -rf "$$work"' EXIT; \
	echo '{"type": "module"}' >$$work/package.json; \
	for draft in draft draft2; do \
		$(JCO) transpile examples/conformance/$$draft.wasm --instantiation async --quiet -o $$work/$$draft; \
	done; \
	node examples/conformance/jco/run.mjs $$work
