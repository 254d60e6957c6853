# What can be done with this checkout; `make help` lists it. Tools are pinned here, and in the
# package.json files of website.
SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
export PATH := $(PATH):/usr/local/go/bin
# With the same flags, builds, linters and tests share their compiled packages, also between checkouts.
export CGO_ENABLED := 0
# The compiler and the linker are faster with fewer garbage collections, and without data for debuggers.
export GOFLAGS := $(shell PATH='$(PATH)' go env GOFLAGS 2>/dev/null) -trimpath '-toolexec=env GOGC=400' \
	-gcflags=all=-dwarf=false

STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
# 2.49.2 needs an untagged version of github.com/anchore/ar, which not every module proxy serves.
NFPM        := github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1

MODULE  := github.com/kilonova-cloud/kilonova
# Both have the same form in each clone, so that a commit always gives the same binary.
COMMIT  := $(shell git describe --always --abbrev=12 --dirty=+changes --exclude='*' 2>/dev/null)
DATE    := $(shell TZ=UTC git log -1 --format=%cd --date=format-local:%FT%TZ 2>/dev/null)
LDFLAGS := -s -w -X $(MODULE)/version.Commit=$(COMMIT) -X $(MODULE)/version.Date=$(DATE)

# Packages whose tests run other projects' services.
SERVICES := ./client/imagecache ./client/volume/ceph ./server/backup/target ./server/image/store/s3 ./server/metadata ./server/network/names ./server/notification
# The drivers that are programs of their own.
DRIVERS := $(addprefix ./,$(wildcard drivers/*/kilonova-driver-*))
# The packages that have tests with the build tag aws.
AWS_SDK := ./server/aws/ec2 ./server/aws/s3/api
# Many unit tests wait for elections or processes, and would leave a processor idle.
UNIT    := -p $(shell expr $$(getconf _NPROCESSORS_ONLN) + 1) -parallel $(shell expr $$(getconf _NPROCESSORS_ONLN) + 2)
# By default each process with the race detector sleeps a second at its exit. `make lint` has more checks than go test.
GO_RACE := CGO_ENABLED=1 GORACE=atexit_sleep_ms=0 go test -race -vet=off
# The table of suites is internal/suites/table.go.
SUITES  := go run ./internal/suites

.PHONY: help
help: ## List what can be done
	@awk -F ':.*## ' '/^[a-z0-9%-]+:.*## / { printf "  %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: deps
deps: ## Install what building and testing needs (Debian; root or sudo)
	scripts/deps/install test

.PHONY: console
console: ## Build the dashboard and the pages of consoles, which the binary embeds (needs npm)
	scripts/console-pages
	scripts/ui-pages

.PHONY: build
build: console ## Build bin/kilonova
	go build -ldflags '$(LDFLAGS)' -o bin/kilonova .

.PHONY: drivers
drivers: ## Build the drivers that are programs of their own, as bin/kilonova-driver-NAME
	go build -ldflags '$(LDFLAGS)' -o bin/ $(DRIVERS)

TARGETS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64
.PHONY: package
package: console ## Build packages, archives and SHA256SUMS in build/package (TARGETS=linux/amd64)
	NFPM=$(NFPM) LDFLAGS='$(LDFLAGS)' scripts/package build/package $(TARGETS)

.PHONY: release
release: ## Build and sign a release in build/release (KEY=FINGERPRINT; after make suites deep)
	@scripts/release build/release "$${KEY-}" $(TARGETS)

.PHONY: windows
windows: ## Build bin/kilonova.exe
	GOOS=windows GOARCH=amd64 go build -ldflags '$(LDFLAGS)' -o bin/kilonova.exe .

.PHONY: guest-image
guest-image: ## Build the test guest, build/guest-image/disk.qcow2
	scripts/guest-image/build build/guest-image

.PHONY: redfish-medium
redfish-medium: ## Build the medium that deploys bare metal, build/redfish-medium.iso
	scripts/redfish-medium/build build/redfish-medium.iso

.PHONY: dev
dev: ## Install what is needed, build, and run a development agent (ARGS='-http-addr ...')
	@echo "dev: step 1 of 3: installing missing packages"
	scripts/deps/install dev
	@echo "dev: step 2 of 3: building; the first build takes about 5 minutes on two cores, and prints nothing meanwhile"
	$(MAKE) --no-print-directory build
	@echo "dev: step 3 of 3: starting the agent; the first start also builds the image of a test guest"
	scripts/dev $(ARGS)

# `make check` tests these. The first three need large libraries that the binary lacks, and the walk sends 77,000
# requests.
NOT_QUICK := drivers/redfish|drivers/vmware|internal/lint|server/tests/walk
.PHONY: test
test: ## Install a compiler if needed, and run the quick unit tests; Go skips those that it has seen pass
	scripts/deps/install build
	go test -short -tags quick -vet=off $(UNIT) $$(go list ./... | grep -vE '/($(NOT_QUICK))(/|$$)')

.PHONY: check
check: test lint race sim-test ## Linters, all unit tests, the race detector, and the simulator (after make deps)

# The tests of SEQUENTIAL mostly compute, and take ten times as long with the race detector. `make e2e-long`
# runs those that start goroutines with it too, and `make deep` tries all cases of properties.
SEQUENTIAL := server/[a-z]*/api(/.*)?|server/(tests/.*|httpapi/schema)|command(/jobfile|/agent/config)?|internal/docs
SEQUENTIAL := $(SEQUENTIAL)|nomadlike/(entity/.*|work/commands|state/btree|scheduler|whatif)|plugins/selinux|drivers/hyperv
# `make test` has run all other packages whole.
PARTLY_TESTED = $$(git grep -lE 'testtool\.|released\.|rapid\.|testing\.Short|build !quick' -- '*.go' | xargs dirname | sort -u | sed 's|^|./|')
RACE_PACKAGES = $$(go list ./... | grep -vxE '$(MODULE)/($(SEQUENTIAL))' | \
	grep -vx $(patsubst ./%,-e $(MODULE)/%,$(SERVICES) ./drivers/libvirt ./internal/lint))
.PHONY: race race-build race-services
race:
	go test -vet=off $(UNIT) $$(echo "$(PARTLY_TESTED)" | grep -xE '\./($(SEQUENTIAL))')
	RAPID_CHECKS=25 $(GO_RACE) -timeout 20m $(UNIT) $(RACE_PACKAGES)
	$(GO_RACE) -short $(SERVICES) ./drivers/libvirt ./drivers/hyperv

# Compiles the packages of `make race`, without linking or running them.
race-build:
	CGO_ENABLED=1 go list -race -test -export $(RACE_PACKAGES) >/dev/null

race-services:
	$(GO_RACE) -count=1 -p 1 -timeout 20m $(SERVICES)

# The simulator has one thread, so the race detector would find nothing. See website/docs/simulator.md.
.PHONY: sim-test
sim-test:
	go test -tags sim -vet=off -count=1 -short -timeout 30m ./sim/campaign

SEEDS ?= 1000
.PHONY: sim
sim: ## Simulate clusters with faults (SEEDS=1000 or SEEDS=501-600; SEED=17 prints a trace; ARGS=-logs)
	@go run ./sim/cmd/simulate $(if $(SEED),$(SEED)-$(SEED),$(SEEDS)) $(ARGS)

# Every target of every package that has some, one after the other: a package's targets cannot run together. What one finds is in the package's
# testdata/fuzz from then on, and in its tests.
FUZZTIME ?= 1m
.PHONY: fuzz
fuzz: ## Run each fuzz target for a while (FUZZTIME=1m, PKG=./server/compute/api/fuzz)
	@for pkg in $(or $(PKG),$$(git grep -l --untracked '^func Fuzz' -- '*_test.go' | xargs -n1 dirname | sort -u | sed 's|^|./|')); do \
		for target in $$(go test -list '^Fuzz' $$pkg | grep '^Fuzz'); do \
			echo "== $$pkg $$target"; \
			go test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) -fuzzminimizetime 50x -parallel 2 $$pkg; \
		done; \
	done

.PHONY: e2e
e2e: build ## Test the built binary end to end, with one real guest and against the last release (root; after make deps)
	$(SUITES) rest $(ARGS)

e2e-%: ## Run a suite, such as e2e-volumes, and record its results (root; after make deps; ARGS='-run TestAllStores/managing')
	$(SUITES) run $* $(ARGS)

.PHONY: soak
soak: e2e-soak ## Upgrade a cluster with real guests, then load and break it for three rounds (root; ARGS='-soak 8h')

.PHONY: suites
suites: ## Run the tests of the suites whose inputs have changed (up to hours; root; after make deps)
	$(SUITES) outdated

.PHONY: deep
deep: ## Run what only a release needs: whole matrices, more builds, an hour of soak (hours; root; after make deps)
	$(SUITES) deep

.PHONY: flakes
flakes: e2e-flakes ## Repeat tests of the cluster and the client ten times with the race detector (hours; root)

.PHONY: suites-status
suites-status: ## List the slowest tests, and the suites with their times and what is outdated
	@$(SUITES) status

.PHONY: suites-record
suites-record: ## Write the results of the suites to .ci/passes.jsonl, for a commit of its own
	@$(SUITES) record

.PHONY: aws-sdk
aws-sdk:
	go vet -tags aws $(AWS_SDK)
	GOGC=200 go run $(STATICCHECK) -tags aws $(AWS_SDK)
	go test -tags aws -vet=off -count=1 -run SDK $(AWS_SDK)

.PHONY: test-mounts
test-mounts: ## Test the NFS store on two mounts of an empty share of yours (A=/mnt/a B=/mnt/b)
	go test -vet=off -count=1 ./client/volume/nfs -run OnMounts -mount-a '$(or $(A),$(error want A=DIRECTORY))' -mount-b '$(B)'

PLAYWRIGHT := KILONOVA_BIN=$(CURDIR)/bin/kilonova scripts/ui-tools playwright test
.PHONY: bench-ui
bench-ui: build ## Time the dashboard with 100,000 instances against 1,000
	$(PLAYWRIGHT) --project=bench

.PHONY: picture
picture: build ## Take the README's picture of the dashboard again
	$(PLAYWRIGHT) --project=picture

build/released/kilonova: internal/released/commits
	rm -rf $(@D) && mkdir -p $(@D)/source
	git archive $$(tail -n 1 $<) | tar -xC $(@D)/source
	go build -C $(@D)/source -o ../kilonova .
	rm -rf $(@D)/source

.PHONY: bench
bench: build ## Benchmarks, then load on a development agent (ARGS='-n 10000 -hosts 50')
	go test -run '^$$' -bench . -benchmem -p 1 $$(go list ./... | grep -v -e /e2e -e /drivers/libvirt$$)
	go test -run '^$$' -bench . -benchtime 5x ./drivers/libvirt
	go run ./bench -bin bin/kilonova $(ARGS)
	go run ./bench -bin bin/kilonova -remote -hosts 10000 -base-hosts 4 -n 4000 -rounds 3

.PHONY: bench-compare
bench-compare: build build/released/kilonova ## Compare the processor time per create with that of the last release
	go run ./bench -bin bin/kilonova -base-bin build/released/kilonova -n 4000 -rounds 5 $(ARGS)

.PHONY: bench-jobs
bench-jobs: build ## Compare a job of 1,000 instances with their creates, its plan, and a job of 10,000
	go run ./bench -bin bin/kilonova -jobs -remote -hosts 2000 -n 1000 -rounds 3 $(ARGS)

.PHONY: bench-million
bench-million: build ## A million instances on 10,000 hosts, then a restart (30 minutes, 22 GiB of memory)
	go run ./bench -bin bin/kilonova -remote -hosts 10000 -n 1000000 -restart $(ARGS)

.PHONY: lint
lint: lint-go lint-ui ## Formatting, go.mod, vet, staticcheck, the rules in internal/lint, and TypeScript

.PHONY: lint-go
lint-go: vet lint-rules
	go mod tidy -diff
	@unformatted=$$(gofmt -l $$(git ls-files --cached --others --exclude-standard '*.go')); \
		[ -z "$$unformatted" ] || { echo "gofmt -w these:"; echo "$$unformatted"; exit 1; }
	@for script in $$(git ls-files --cached --others --exclude-standard scripts .ci | xargs grep -l '^#!/bin/bash'); do bash -n "$$script"; done
	shellcheck nomadlike/guestdata/runner.sh
	GOGC=200 go run $(STATICCHECK) -tags e2e ./...

.PHONY: vet
vet:
	go vet ./...
	go vet -tags e2e ./e2e/...
	go vet -tags sim ./sim/...

.PHONY: lint-ui
lint-ui:
	scripts/ui-tools biome ci --error-on-warnings
	scripts/ui-tools biome ci --error-on-warnings --config-path $(CURDIR)/examples/openapi $(CURDIR)/examples/openapi
	scripts/ui-tools tsc

.PHONY: lint-rules
lint-rules:
	go test -vet=off -count=1 ./internal/lint

.PHONY: generate
generate: ## Generate code anew (needs protoc; see plugins/driver/generate.go)
	go generate ./...

.PHONY: docs
docs: ## Write the generated pages and tables of website/docs again
	go test -count=1 -run '^Test(CompatibilityPages|FieldPages|OpenAPI|ConfigurationPage|DriverMethods)$$' ./internal/docs -rewrite
	go test -count=1 -run '^(TestDefaultsAreStated|TestFullFixtureReachesTheConfig)$$' ./command/agent/config -rewrite
	go test -count=1 -run '^TestReferencePage$$' ./command -rewrite
	go test -count=1 -run '^TestTypeScript$$' ./api -rewrite

.PHONY: site
site: ## Build the manual as a static site with search, in build/site (needs mkdocs)
	scripts/site build/site

.PHONY: clean
clean: ## Remove what was built
	rm -rf bin build website/{console,ui}/node_modules
	find server/console/dist -type f ! -name README -delete
