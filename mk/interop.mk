# Tests with other projects' clients, browsers and servers.

bin/interop/node_modules/.package-lock.json: tools/interop/testdata/package-lock.json
	mkdir -p bin/interop
	cp tools/interop/testdata/package.json $< bin/interop
	npm --prefix bin/interop ci --no-audit --no-fund --ignore-scripts
	touch $@

.PHONY: redis-clients
redis-clients: bin/interop/node_modules/.package-lock.json ## download Redis clients for Node.js

.PHONY: test-redis
test-redis: build ## use a cluster with redis-cli and Redis libraries while its nodes are killed (3 minutes; PYTHON, JEDIS: a class path)
	cd tools/interop && go test -vet=off -count=1 -v -timeout 15m -run Redis . -args -jedis "$(JEDIS)"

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

.PHONY: s3-server
s3-server: ## build the S3 server for tests (minutes the first time)
	cd tools/interop/s3server && CGO_ENABLED=0 go build -trimpath -o ../../../bin/versitygw github.com/versity/versitygw/cmd/versitygw

.PHONY: test-s3
test-s3: s3-server ## single and continuous backups on a real S3 server, which is killed and whose connections are cut (2 minutes)
	go test ./cmd/internal/backup -vet=off -run '^TestServer' -count=1 -v -timeout 15m -args -s3server "$(CURDIR)/bin/versitygw"

.PHONY: jepsen-s3
jepsen-s3: s3-server ## a fault run whose continuous backup goes to a real S3 server (3 minutes; root, TUN, FUSE)
	go run -tags crashpoints ./cmd/jepsen run --time 2m --seed $(SEED) --no-releases --tasks backup,adds,large --s3server "$(CURDIR)/bin/versitygw"
