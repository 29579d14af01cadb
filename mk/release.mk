# Images, packages, the Helm chart and releases, with their tests.

# What images and packages have in them, with the version of the release: ours or the caller's.
ARCHS     := amd64 arm64
PLATFORMS := $(ARCHS:%=linux-%)
RELEASED  := $(PLATFORMS) darwin-amd64 darwin-arm64 windows-amd64
VERSION   ?= $(shell tools/scripts/version.sh)
IMAGE     ?= manykv:latest
# The time of the commit is that of all files, so that the same commit gives the same bytes. A source archive has it as the time of its files.
package client-packages images: export SOURCE_DATE_EPOCH ?= $(shell $(if $(wildcard .git),git log -1 --format=%ct,date -r go.mod +%s))

.PHONY: FORCE
bin/%/manykv: FORCE
	@CGO_ENABLED=0 GOFLAGS= GOOS=$(firstword $(subst -, ,$*)) GOARCH=$(lastword $(subst -, ,$*)) \
		go build -trimpath -buildvcs=false -ldflags "-w -X main.release=v$(or $(VERSION),$(error VERSION is empty))" -o $@ ./cmd/manykv

.PHONY: check-platforms
check-platforms: $(RELEASED:%=bin/%/manykv) ## build the program for every platform of a release

.PHONY: check-vulnerabilities
check-vulnerabilities: ## look for known vulnerabilities in the code that we call (needs Go's online database)
	go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 $(VULNFLAGS) ./...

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
package: $(PLATFORMS:%=bin/%/manykv) client-packages ## build bin/packages: a .deb, an .rpm and a tar.gz for amd64 and arm64, and the clients (node, micromamba)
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
test-pods: build ## start, update, scale, pause, restore and recover the chart's pods without a Kubernetes cluster (5 minutes; root, TUN)
	go test ./jepsen/pods -vet=off -run '^Test($(or $(ONLY),Pods|Restore|Recover|Commands|Advice))$$' -count=1 -v -timeout 15m -args -pods "$(CURDIR)/bin/manykv"

.PHONY: test-restarts
RESTARTS ?= 50
test-restarts: build ## restart pods RESTARTS (50) times under load, upgrade them, renew certificates: no call is slow (23 minutes; root, TUN, nft)
	go test ./jepsen/pods -vet=off -run '^(TestRestarts|TestUpgrade|TestRotation)$$' -count=1 -v -timeout 60m -args -pods "$(CURDIR)/bin/manykv" -restarts $(RESTARTS) -upgrade -limits

.PHONY: test-chart
test-chart: ## render the Helm chart and check the result, its alerts with promtool; HELM=4 uses Helm 4
	cd deploy/helm/check && go test -vet=off -count=1 -tags "helm$(HELM)" .

.PHONY: manifests
manifests: ## generate the settings in the chart's schema, and deploy/kubernetes/manykv.yaml from the chart
	go test -vet=off -count=1 -run '^TestChartSchema$$' ./cmd/internal/server -args -update
	cd deploy/helm/check && go test -vet=off -count=1 -run 'Manifests|Pods' . -args -update

.PHONY: chart-schemas
chart-schemas: ## update the schemas that the chart is checked with, from newer versions of Kubernetes and others
	cd deploy/helm/check && go run ./schemas
