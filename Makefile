# The commands that matter: make, make test, make check. CONTRIBUTING.md says more.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := build

# Set once, for every go command below: two sets of flags would compile everything twice.
# With -trimpath, all checkouts share Go's build cache. For a debugger, run go build yourself.
# The tag leaves out gRPC's trace pages. The caller's GOFLAGS come last, and so override these.
BUILD_FLAGS := -buildvcs=false -trimpath -tags=grpcnotrace -gcflags=all=-dwarf=false -ldflags=-s
export GOFLAGS := $(strip $(BUILD_FLAGS) $(filter-out $(BUILD_FLAGS),$(GOFLAGS)))
export CGO_ENABLED ?= 0
# For builds, linters and tests: the compiler takes a quarter less processor time with it. What is measured runs with AS_GIVEN.
AS_GIVEN := GOGC=$(GOGC)
export GOGC ?= 400
# The program that the tests run: what make build has built.
export CHANCERY_BIN ?= $(CURDIR)/bin/chancery

# The version of a release: of the programs, the chart and the image.
VERSION := $(shell sed -n 's/^version: //p' charts/chancery/Chart.yaml)

CONDA := PATH="$(CURDIR)/.cache/conda/bin:$$PATH"
ENVOY := $(or $(CHANCERY_ENVOY),$(CURDIR)/.cache/envoy/1.40.0/envoy)
LINTER := $(CURDIR)/.cache/tools/golangci-lint
RELEASE := cd tools/release &&
INSTALLER := cd cmd/chancery-install &&
NESTED := cd tools/kubernetes &&

FUZZTIME     ?= 20s
BENCH        ?= .
COUNT        ?= 6
PACKAGES     ?= ./...
# What make test runs: quick, all or others. tools/test.sh says what they are.
TESTS        ?= quick
# The channels of Gateway API that make conformance tests.
CHANNELS     ?= standard experimental
# Seeds of the simulator: a SEED given by hand, else fresh ones for SIMTIME seconds.
SEED    ?=
SIMTIME ?= 60
STEPS   ?= 100000
ROGUETIME ?= 10m

##@ Every day

.PHONY: build
build: ## build bin/chancery, which is also the plugin kubectl-chancery
	go build -o bin/ ./cmd/chancery
	@ln -sf chancery bin/kubectl-chancery

.PHONY: simulator
simulator: ## build bin/chancery-sim
	go build -o bin/ ./cmd/chancery-sim

.PHONY: installer
installer: build ## build bin/chancery-install too, for chancery install, upgrade, uninstall and check
	$(INSTALLER) go build -o ../../bin/ .

.PHONY: test
test: build envoy nats prometheus browser ## the tests that need no Kubernetes API server; with TESTS=all, the slow ones too
	tools/test.sh $(TESTS)

.PHONY: test-kubernetes
test-kubernetes: installer envoy nats kubernetes helm previous ## the tests on real API servers and whole clusters
	$(NESTED) go test -vet=off ./...
	$(RELEASE) go test -vet=off ./...
	$(INSTALLER) go test -vet=off ./...
	tools/test.sh kubernetes

.PHONY: conformance
conformance: build envoy kubernetes helm suite ## the conformance suite of Gateway API on the chart, for each of CHANNELS
	printf '%s\n' $(CHANNELS) | $(AS_GIVEN) xargs -n 1 -P 2 tools/conformance.sh run

.PHONY: test-skaffold
test-skaffold: build envoy kubernetes helm skaffold ## deploy both profiles of skaffold.yaml with the real skaffold
	go test -vet=off -count=1 -tags soak,grpcnotrace -timeout 1h ./internal/test/e2e/skaffold

.PHONY: test-integrations
test-integrations: build envoy kubernetes helm ## run the pages about cert-manager, external-dns and Argo Rollouts
	go test -vet=off -count=1 -tags soak,grpcnotrace -timeout 1h ./internal/test/e2e/integrations

.PHONY: test-tracing
test-tracing: build envoy otlp ## send traces to the receiver of the OpenTelemetry Collector
	CHANCERY_OTLP=$(CURDIR)/.cache/otlp go test -vet=off -count=1 -run TestTraces ./internal/test/e2e

.PHONY: race
race: build envoy nats ## the tests of packages with goroutines, under the race detector
	CGO_ENABLED=1 tools/test.sh race
	$(INSTALLER) CGO_ENABLED=1 go test -race -vet=off ./...

.PHONY: check
check: TESTS = others
check: static test test-kubernetes conformance race fuzz sim ## everything, the race detector and fresh seeds of the simulator included

.PHONY: demo
demo: build envoy ## a hub, two clusters and three Envoys on this machine, step by step; CONSOLE=1 in the browser; SCRIPT=1 runs through and ends
	@$(AS_GIVEN) bin/chancery demo --envoy $(ENVOY) $(if $(SCRIPT),--script) $(if $(CONSOLE),--console)

.PHONY: screenshots
screenshots: build envoy browser ## make the pictures of the console anew: all in .cache/screenshots, some in docs/images
	tools/screenshots.sh

.PHONY: fmt
fmt: linter ## format every Go file
	$(LINTER) fmt

.PHONY: golden
golden: ## write the golden files and scenarios anew; read the difference before you commit it
	tools/golden.sh

.PHONY: release-data
release-data: build envoy ## write the data directories of the chart's version, which all later builds must read
	CHANCERY_WRITE_RELEASE=$$(awk '/^version:/ { print $$2 }' charts/chancery/Chart.yaml) \
		go test -vet=off -count=1 -run 'TestDataOfReleases$$' ./internal/test/e2e

.PHONY: generate
generate: ## write the generated code anew
	go generate ./...

##@ Release

# The digests must not depend on the caller's environment.
image release: export GOFLAGS := $(BUILD_FLAGS)
image release: export CGO_ENABLED := 0
image release: export GOAMD64 := v1
image release: export GOARM64 := v8.0
# The time of every file. GoReleaser finds the commit only in a clone that has a remote.
release: export SOURCE_DATE_EPOCH = $(shell git log -1 --format=%ct)
release: export COMMIT_DATE = $(shell git log -1 --format=%cI)

.PHONY: image
image: ## build the image for amd64 and arm64 into dist/image, an OCI layout
	$(RELEASE) go run . build ../.. ../../dist/image $(VERSION)

.PHONY: push
push: ## push dist/image to the repository IMAGE, with the version as its tag
	@[[ -n "$(IMAGE)" ]] || { echo "where to? make push IMAGE=registry.example.com/chancery" >&2; exit 64; }
	@$(RELEASE) go run . push ../../dist/image '$(IMAGE):$(VERSION)'

.PHONY: release
release: conda helm ## build the archives, the image, the chart, SBOMs, notices and checksums into dist
	rm -rf dist && mkdir dist
	$(CONDA) tools/notices.sh >dist/THIRD_PARTY_NOTICES.txt
	$(RELEASE) go run . build ../.. ../../dist/image $(VERSION) ../../LICENSE ../../dist/THIRD_PARTY_NOTICES.txt >../../dist/image.digest
	mv dist/image/sbom/* dist && rmdir dist/image/sbom
	$$(tools/helm.sh) package charts/chancery --destination dist
	$(CONDA) VERSION=$(VERSION) goreleaser release --snapshot --clean --parallelism 1 --timeout 3h
	mv .cache/release/{*.tar.gz,*.cdx.json,checksums.txt} dist

.PHONY: test-release
test-release: release envoy nats kubernetes ## build the release again in a clone, compare the two, and run the tutorial with it
	tools/test-release.sh $(VERSION)

.PHONY: workflows
workflows: conda ## check the workflows with actionlint
	$(CONDA) actionlint

.PHONY: version
version:
	@echo $(VERSION)

##@ Measure and search

.PHONY: bench
bench: envoy nats kubernetes ## run BENCH COUNT times and print medians; the raw numbers stay in .cache/bench
	$(AS_GIVEN) tools/bench.sh '$(BENCH)' '$(COUNT)'

.PHONY: compare compare-suite
compare: build envoy kubernetes helm ## compare with Envoy Gateway, whose program is PEER and whose definitions are in PEER_CRDS
	$(AS_GIVEN) python3 -B tools/figures/peer.py $@ '$(PEER)' '$(PEER_CRDS)'
compare-suite: build envoy kubernetes helm ## likewise, with an imitation of gateway-api-bench
	$(AS_GIVEN) python3 -B tools/figures/peer.py $@ '$(PEER)' '$(PEER_CRDS)'

.PHONY: performance
performance: build envoy nats ## measure the other figures of docs/explanation/performance.md anew
	$(AS_GIVEN) python3 -B tools/figures/performance.py

.PHONY: reliability
reliability: build simulator envoy nats kubernetes ## measure the figures of docs/explanation/reliability.md anew
	python3 -B tools/figures/reliability.py

.PHONY: drill
drill: build envoy $(if $(CLUSTERS),nats kubernetes) ## break real processes under load and print what it cost; CLUSTERS=1 adds whole clusters
	@go run ./internal/test/e2e/drill $(if $(CLUSTERS),-clusters)

.PHONY: chaos
chaos: ## run the simulator with one SEED, the way to see a printed failure again
	@[[ -n "$(SEED)" ]] || { echo "which seed? make chaos SEED=42" >&2; exit 64; }
	@$(MAKE) --no-print-directory simulator
	bin/chancery-sim --seed $(SEED) --steps $(STEPS)

.PHONY: sim
sim: simulator ## run the simulator on fresh seeds for SIMTIME seconds
	bin/chancery-sim --duration $(SIMTIME)s --steps $(STEPS)

.PHONY: rogues
rogues: build envoy ## play a rogue tenant against the program and Envoy, on fresh seeds or from SEED on, for ROGUETIME
	CHANCERY_SEED=$(SEED) CHANCERY_ROGUE_TIME=$(ROGUETIME) go test -vet=off -count 1 -timeout 0 -v -run 'TestRogueTenant$$' ./internal/test/e2e

.PHONY: flaky
flaky: installer envoy nats prometheus kubernetes helm previous ## run the tests of PACKAGES, COUNT times, under load, and count failures; it can be interrupted
	tools/flaky.sh '$(COUNT)' '$(PACKAGES)'

.PHONY: fuzz
fuzz: ## fuzz every target for FUZZTIME
	tools/fuzz.sh $(FUZZTIME)

.PHONY: soak
soak: installer simulator envoy nats prometheus kubernetes helm previous skaffold test-tracing ## the full counts: hours
	@tools/schemathesis.sh
	$(AS_GIVEN) CHANCERY_SOAK=1 go test -tags soak,grpcnotrace -shuffle=on -timeout 24h ./...
	bin/chancery-sim --seed $$(date +%s)00000 --seeds 10000 --steps 1000
	bin/chancery-sim --seed $$(date +%s)00000 --seeds 100 --steps 20000
	tools/fuzz.sh 1h

.PHONY: schemathesis
schemathesis: ## compare the API with its OpenAPI document, by generated requests; needs Python
	@tools/schemathesis.sh
	go test -tags soak,grpcnotrace -count=1 -timeout 1h -run TestSchemathesis ./httpapi/server

##@ Parts of check

.PHONY: static
static: lint tidy generated ## everything that runs no test

.PHONY: lint
lint: linter ## formatting, vet and the linters
	$(LINTER) fmt --diff
	# Not kubeparts: vet would look at all of Kubernetes for it.
	$(NESTED) go vet ./internal/... ./cmd/testbed ./cmd/echo
	# Vet is one of its linters.
	$(LINTER) run
	# Without the linters that would analyse all of Helm too.
	$(INSTALLER) $(LINTER) run --disable govet,staticcheck,exhaustive,nilerr,unparam,unused

.PHONY: tidy
tidy: ## every go.mod file is tidy
	go mod tidy -diff
	cd tools && go mod tidy -diff
	$(NESTED) go mod tidy -diff
	$(RELEASE) go mod tidy -diff
	$(INSTALLER) go mod tidy -diff

.PHONY: generated
generated: ## go generate changes nothing
	tools/generated.sh

# Not go tool, which ignores GOFLAGS and so compiles the standard library and all shared packages again.
.PHONY: linter
linter: ## build golangci-lint, of the version in tools/go.mod, under .cache
	@go build -modfile=tools/go.mod -o $(LINTER) github.com/golangci/golangci-lint/v2/cmd/golangci-lint

.PHONY: envoy
envoy: ## install the pinned Envoy under .cache
	@tools/envoy.sh >/dev/null

.PHONY: nats
nats: ## build nats-server, of the version in go.mod, under .cache
	@tools/nats.sh >/dev/null

.PHONY: prometheus
prometheus: ## unpack Debian's Prometheus under .cache
	@tools/prometheus.sh >/dev/null

.PHONY: browser
browser: ## install Debian's Chromium if it is missing, and what drives it under .cache
	@tools/browser.sh

.PHONY: conda
conda: ## install GoReleaser and the other programs of tools/conda.txt under .cache; needs micromamba
	@tools/conda.sh

.PHONY: helm
helm: ## build helm, of the version in tools/release/go.mod, under .cache
	@tools/helm.sh >/dev/null

.PHONY: skaffold
skaffold: ## build skaffold, of the version in tools/skaffold/go.mod, under .cache
	@tools/skaffold.sh

.PHONY: otlp
otlp: ## build the OpenTelemetry Collector's receiver, of the version in tools/otlp/go.mod, under .cache
	@cd tools/otlp && go build -o ../../.cache/otlp .

.PHONY: suite
suite: ## build the conformance suite, of the version in tools/conformance/go.mod, under .cache
	@tools/conformance.sh build

.PHONY: previous
previous: ## set up the tests of upgrades under .cache; they start from PREVIOUS, else the last release, else the commit before
	@tools/previous.sh $(PREVIOUS)
	@tools/envoy.sh next >/dev/null

.PHONY: kubernetes
kubernetes: ## build the pinned Kubernetes under .cache
	@tools/kubernetes.sh >/dev/null

.PHONY: help
help: ## this list
	@awk -F ':.*## ' '/^##@/ { printf "\n%s\n", substr($$0, 5) } /^[a-z-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
