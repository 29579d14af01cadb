# The TypeScript and Python clients, and the linters for both languages.

PYTHON_TOOLS   := $(CURDIR)/bin/python/bin
PYTHON_LINTERS := $(CURDIR)/bin/python-linters/bin
TSC            := clients/typescript/node_modules/.package-lock.json
ESLINT         := bin/eslint/node_modules/.package-lock.json
WITH_MANYKV    := MANYKV_BINARY="$(CURDIR)/bin/manykv" PYTHONDONTWRITEBYTECODE=1

bin/python/created: clients/python/environment.yml
bin/python-linters/created: tools/linter/environment.yml
bin/python/created bin/python-linters/created:
	@command -v micromamba >/dev/null || { echo "micromamba is missing: it installs the tools in $^" >&2; exit 1; }
	rm -rf $(@D)
	micromamba create --quiet --yes --prefix "$(CURDIR)/$(@D)" --file $^
	touch $@

$(TSC): clients/typescript/package-lock.json
	npm --prefix $(<D) ci --no-audit --no-fund --ignore-scripts
	touch $@

# One of ESLint's libraries has a Go package, which ./... would include.
$(ESLINT): tools/linter/package-lock.json
	mkdir -p bin/eslint
	cp $(<D)/package.json $< bin/eslint
	npm --prefix bin/eslint ci --no-audit --no-fund --ignore-scripts
	find bin/eslint -name '*.go' -delete
	touch $@

.PHONY: lint-scripts
lint-scripts: $(ESLINT) $(TSC) bin/python-linters/created ## run ESLint and ruff on all TypeScript, JavaScript and Python, and check the clients' types (node, micromamba)
	cp tools/linter/eslint.config.mjs bin/eslint
	bin/eslint/node_modules/.bin/eslint --config bin/eslint/eslint.config.mjs --max-warnings 0 .
	clients/typescript/node_modules/.bin/tsc --strict --noEmit --project clients/typescript
	"$(PYTHON_LINTERS)/ruff" check --no-cache
	"$(PYTHON_LINTERS)/ruff" format --no-cache --diff --quiet clients
	"$(PYTHON_LINTERS)/mypy" --strict --cache-dir bin/python-linters/cache clients/python/manykv

.PHONY: client-packages
client-packages: $(TSC) bin/python/created ## build the npm tarball and the wheel in bin/packages (node, micromamba)
	PYTHON="$(PYTHON_TOOLS)/python" tools/scripts/package-clients.sh bin/packages

.PHONY: test-clients
test-clients: build client-packages ## test the TypeScript and Python clients and their packages on real nodes (2 minutes; node, micromamba)
	cd clients/tests && $(WITH_MANYKV) "$(PYTHON_TOOLS)/pytest" -q $(CLIENTFLAGS)
	$(WITH_MANYKV) node --test clients/tests/typescript.test.mjs

bin/guests/client.wasm: clients/tests/guest.js $(wildcard clients/typescript/src/*.ts) $(TSC) examples/visitors-js/package.json
	$(MAKE) jco
	npm --prefix clients/typescript run prepare
	$(JCO) componentize $< --bundle --wit examples/visitors-js/wit --out $@

.PHONY: test-client-guest
test-client-guest: build bin/guests/client.wasm ## run the TypeScript client in a WebAssembly guest while nodes fail (a minute; node)
	$(WITH_MANYKV) node --test clients/tests/guest.test.mjs

.PHONY: bench-clients
bench-clients: build redis-clients bin/python/created
	$(WITH_MANYKV) PYTHONPATH=clients/python "$(PYTHON_TOOLS)/python" clients/tests/speed.py $(BENCHFLAGS)
