# Three commands for everyone: `make up`, `make demo` and `make test`. Each installs what is missing from the distribution, builds, and runs.
#
# The build cache is outside the clone, so that all clones share RocksDB and a fresh clone in the same place builds quickly. Everything is
# built as the calling user; only agents and the system tests take root, through sudo. docs/internals/development.md has the details.

ifneq ($(shell uname -s),Linux)
ifneq ($(filter-out client package-client,$(or $(MAKECMDGOALS),help)),)
$(error Reckon's servers and agents run on Linux only; on $(shell uname -s), build the client with 'make client')
endif
endif

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS += --no-print-directory

CACHE := $(or $(RECKON_CACHE),$(or $(XDG_CACHE_HOME),$(HOME)/.cache)/reckon)
export RECKON_CACHE := $(CACHE)
# Each clone has a build folder of its own in the cache, and `target` links to it. A `target` that cargo has made already is used instead.
export CARGO_TARGET_DIR := $(shell [ -d target ] && [ ! -L target ] && echo '$(CURDIR)/target' || echo '$(CACHE)/target/'$$(printf %s '$(CURDIR)' | cksum | cut -d' ' -f1))
# Plain cargo leaves the console out if npm is missing.
export RECKON_CONSOLE ?= on
# Where .ci/fetch puts the tools.
export PATH := $(CACHE)/bin:$(subst $(CACHE)/bin:,,$(PATH))
# Each test runs in its package's folder.
override RECKON_REFERENCE := $(abspath $(RECKON_REFERENCE))
export RECKON_REFERENCE
override E2E := $(abspath $(E2E))
override AGNHOST := $(abspath $(AGNHOST))
override SAMPLE_APISERVER := $(abspath $(SAMPLE_APISERVER))
export E2E AGNHOST SAMPLE_APISERVER
# It would override what .cargo/config.toml sets.
unexport RUSTFLAGS

# Development builds link the RocksDB that `configure` chooses. Release builds compile it for the target CPU.
WITH_RELEASE_ROCKSDB := ROCKSDB_LIB_DIR=$$(packaging/rocksdb) && export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1 &&
FETCH := .ci/fetch >/dev/null
END_TO_END := .ci/tests --locked --run-ignored all --test e2e

RECKON := $(CARGO_TARGET_DIR)/debug/reckon
# PGO=1 gives the profile-guided build to every target that uses a release build.
PGO :=
RELEASE := $(CARGO_TARGET_DIR)/$(if $(PGO),optimized,release)/reckon
CLIENT := $(CARGO_TARGET_DIR)/release/kubectl-reckon
# Flags for `reckon up`: make up ARGS='--agents 0 --simulated-nodes 100'
ARGS :=
SUDO := $(if $(filter 0,$(shell id -u)),,sudo)

.PHONY: help up demo test test-system check-tiers verify simulate test-gitops guest quick build build-tests tools lint lint-without-clippy audit fuzz \
	release release-pgo package node-image package-arm64 client package-client check-platforms docs reference bench-failover bench bench-kubernetes bench-scale bench-soak kubebench bench-log bench-network bench-node bench-recovery bench-mirror bench-isolation bench-growth bench-console clean configure target sudo \
	packages-build packages-run packages-test packages-browser packages-conformance packages-host packages-arm64 packages-release

help:
	@echo "Every day:"
	@echo "  make up [ARGS=…]       build, and start a cluster on this machine (see 'reckon up --help')"
	@echo "  make demo              kill a leader, undo a bad change and recover a lost cluster; needs no root"
	@echo "  make test              run the quick tests, and then the demo; needs no root and no tool"
	@echo "  make quick P=PACKAGE   build one package and run its tests (ARGS: a filter; SYSTEM=1: its system tests too)"
	@echo "  make lint              formatting, clippy, and the linters of the scripts, the console, the dependencies, the workflows and the docs"
	@echo
	@echo "Build:"
	@echo "  make build             build the programs, target/debug/reckon and kubectl-reckon"
	@echo "  make configure         prepare plain cargo and rust-analyzer, without building; every build does this too"
	@echo "  make client            build only the client, target/release/kubectl-reckon; needs no RocksDB or libclang"
	@echo "  make docs              build the manual as a book, target/book/index.html"
	@echo "  make reference         regenerate the manual's pages of commands and routes"
	@echo "  make clean             remove what was built from this clone ($(CARGO_TARGET_DIR))"
	@echo
	@echo "More tests:"
	@echo "  make test-system       run the tests of whole servers, containers, networks, the browser and real clients; needs root"
	@echo "  make verify            run every check that has no result on this commit; takes hours, and can be stopped (ARGS=--help: a part)"
	@echo "  make check-platforms   type-check the client for macOS, and both programs for arm64 Linux"
	@echo "  make audit             check the dependencies against the security advisories; needs the internet"
	@echo
	@echo "Simulations, judges and fuzzing:"
	@echo "  make simulate          run new seeds of the simulation for ten minutes, optimised (ARGS='--consensus --budget 1h': others)"
	@echo "  make test-gitops       make mistakes under real Argo CD, and judge the advice of why and undo (ARGS: seeds or names)"
	@echo "  make fuzz              fuzz each parser for five minutes (ARGS='yaml cel': only these)"
	@echo
	@echo "Releases:"
	@echo "  make release           build the program for production, target/release/reckon"
	@echo "  make release-pgo       the same with profile-guided optimisation, in twice the time (PGO=1 gives it to other targets)"
	@echo "  make package           build a .deb, a tarball, an image and a chart of the release build, in target/packages"
	@echo "  make node-image        also build the image that runs a server or an agent in a container"
	@echo "  make package-arm64     cross-build the .deb and the tarball for arm64"
	@echo "  make package-client    build only the client's tarball, which is a part of that"
	@echo
	@echo "Benchmarks:"
	@echo "  make bench             measure the API and the scheduler beside Kubernetes (ARGS='--only api': a part)"
	@echo "  make bench-scale       measure 10,000 simulated nodes with 300,000 pods"
	@echo "  make bench-soak        check that memory, descriptors and threads level off under an hour of churn"
	@echo "  make bench-log         measure the log beside etcd; takes long (BENCH='writes --help': parts of it)"
	@echo "  make bench-network     measure the Service proxy, DNS and the agent's memory"
	@echo "  make bench-mirror      measure a mirror of 10,000 pods at 100 changes a second"
	@echo "  make bench-console     measure the console, why and plan with 10,000 pods and 1,000,000 events"
	@echo "  make bench-node        measure how fast pods start and what the agent costs, beside the kubelet"
	@echo "  make bench-recovery    measure the recovery of 100,000 objects, an undo, and the age and cost of the recovery point"
	@echo "  make bench-failover    measure how long the virtual IP is away after a leader fails"
	@echo "  make bench-isolation   measure how much one team's costliest input slows another"
	@echo "  make bench-growth      measure what a year of routine writes costs on disk and in the archive (ARGS='--hours 6': shorter)"

up:
	@.ci/up $(RECKON) $(ARGS)

demo: build
	@examples/demo $(RECKON)

test: configure
	@command -v cargo-nextest >/dev/null || $(FETCH) nextest || echo "going on with cargo test, which is slower"
	@quick=$$(.ci/programs quick) && .ci/tests --locked $$quick
	@examples/demo $(RECKON)
	@echo "The tests of whole servers, containers, networks, the browser and real clients take longer, and need root: make test-system"

# The second run also takes place if the first fails.
test-system: build-tests
	@slow=$$(.ci/programs slow); status=0; \
	.ci/tests --locked --profile slow -E "$$slow" || status=$$?; \
	.ci/tests --locked --profile system --run-ignored only && exit $$status

check-tiers: configure
	@.ci/tiers

verify: sudo configure
	@$(FETCH) nextest
	@.ci/verify $(ARGS)

simulate: configure
	@cargo build --locked --profile seeds --package reckon
	@$(CARGO_TARGET_DIR)/seeds/reckon simulate $(or $(ARGS),--budget 10m)

test-gitops: build packages-run packages-test sudo
	@[ -n "$(RECKON_REFERENCE)" ] || { echo "RECKON_REFERENCE must name the folder that has manifests/argo-cd"; exit 1; }
	@$(FETCH) kubectl argocd kube-apiserver etcd
	@.ci/isolated python3 -u api/tests/gitops_judge.py $(RECKON) $(RECKON_REFERENCE)/manifests $(ARGS)

# What the tests in an emulated Debian need: its image, and the packages to install there.
guest: packages-run packages-test node-image
	@$(FETCH) kubectl qemu
	@[ $(CACHE)/guest/base.img -nt api/tests/host/guest ] || $(SUDO) env RECKON_CACHE=$(CACHE) api/tests/host/guest build
	@echo $(CARGO_TARGET_DIR)/packages

# With the package `reckon` selected too, the dependencies have the same features as in `make test`. Its end-to-end tests run
# kubectl-reckon, which cargo builds only for that package's own tests.
quick: configure $(if $(SYSTEM),tools build)
	@selection=$$(cargo metadata --no-deps --format-version 1 | python3 api/tests/quick_targets.py '$(P)' $(ARGS)) && \
	.ci/tests --locked --package reckon $(if $(SYSTEM),--profile system --run-ignored all) $$selection $(ARGS)

# --examples makes cargo resolve the features of the tests, so that `make test` compiles nothing again.
build: configure
	@cargo build --bin reckon --bin kubectl-reckon --examples --locked

# The tools are downloaded during the build.
build-tests: sudo configure
	@$(FETCH) nextest
	@make tools & trap wait EXIT; cargo-nextest nextest run --locked --no-run && wait $$!

tools: sudo configure packages-run packages-test packages-browser
	@$(FETCH) nextest kubectl containerd helm moto duckdb python-client python-mcp kube-apiserver etcd docker-registry postgres argocd ruff mypy promtool cargo-deny cargo-machete actionlint mdbook lychee
	@api/tests/console install

lint: lint-without-clippy
	@cargo clippy --all-targets --locked -- -D warnings

# For .ci/run, whose build runs clippy.
lint-without-clippy: configure packages-test
	@.ci/lint

docs: target
	@.ci/docs build $(CARGO_TARGET_DIR)/book
	@echo $(CARGO_TARGET_DIR)/book/index.html

reference:
	@UPDATE_GOLDEN=1 make quick P=reckon ARGS='--bins reference::'
	@UPDATE_GOLDEN=1 make quick P=reckon ARGS='--test structure feature_gates::'

check-platforms: packages-build
	@.ci/check-platforms $(ARGS)

audit: packages-build
	@$(FETCH) cargo-deny && cargo-deny --locked check advisories

configure: packages-build target
	@.ci/configure

target:
	@.ci/target $(CARGO_TARGET_DIR); [ -d target ] && [ ! -L target ] || ln -sfn $(CARGO_TARGET_DIR) target

clean:
	rm -rf $(CARGO_TARGET_DIR)

SECONDS_EACH := 300
fuzz: configure
	@simulations/fuzz/run $(SECONDS_EACH) $(ARGS)

ifeq ($(PGO),)
release: packages-build target
	@$(WITH_RELEASE_ROCKSDB) cargo build --release --locked --package reckon
	@echo $(RELEASE)
else
release: packages-build packages-release packages-run kubebench target sudo
	@$(WITH_RELEASE_ROCKSDB) packaging/release-pgo
endif

release-pgo:
	@make release PGO=1

# With only this package selected, cargo builds none of the server's dependencies. These two targets need nothing that macOS lacks.
client: $(if $(filter Linux,$(shell uname -s)),target)
	@cargo build --release --locked --package kubectl-reckon
	@echo $(CLIENT)

package-client: client
	@packaging/build-client $(CLIENT) $(CARGO_TARGET_DIR)/packages

package: release package-client
	@packaging/build $(RELEASE) $(CARGO_TARGET_DIR)/packages
	@packaging/build-image $(RELEASE) $(CARGO_TARGET_DIR)/packages
	@packaging/checksums $(CARGO_TARGET_DIR)/packages

node-image: package packages-host sudo
	@$(SUDO) packaging/build-node-image "$$(ls -t $(CARGO_TARGET_DIR)/packages/reckon_*_"$$(dpkg --print-architecture)".deb | sed -n 1p)" $(CARGO_TARGET_DIR)/packages
	@packaging/checksums $(CARGO_TARGET_DIR)/packages

package-arm64: packages-build packages-arm64 target
	@program=$$(packaging/build-arm64) && packaging/build "$$program" $(CARGO_TARGET_DIR)/packages
	@packaging/checksums $(CARGO_TARGET_DIR)/packages

# Benchmarks have no pass mark, and their figures are only as good as the machine is idle.
bench bench-kubernetes: release kubebench packages-run packages-test sudo
	@$(FETCH) kubectl kube-apiserver etcd
	@.ci/isolated simulations/benchmarks/peers/compare.py $(RELEASE) $(ARGS)

bench-scale bench-soak: bench-%: release kubebench packages-run sudo
	@.ci/isolated simulations/benchmarks/long/$*.py $(RELEASE) $(ARGS)

kubebench:
	@$(FETCH) go
	@export CGO_ENABLED=0 GOCACHE=$(CACHE)/go && cd simulations/benchmarks/kubebench && go build -buildvcs=false -o $(CACHE)/bin/kubebench .

BENCH := all
bench-log: release
	@$(FETCH) etcd && $(WITH_RELEASE_ROCKSDB) cargo build --release --locked -p reckon-benchmarks && \
	RECKON_ETCD=$${RECKON_ETCD:-$$(command -v etcd)} $(CARGO_TARGET_DIR)/release/reckon-benchmarks --reckon $(RELEASE) $(BENCH)

# The Service proxy and the DNS server run inside their test programs, so those are release builds too.
bench-network: release tools
	@$(WITH_RELEASE_ROCKSDB) .ci/tests --release --locked --package reckon-agent-network --package reckon-agent-dns --test kernel --run-ignored all --profile bench --no-capture
	@RECKON_PROGRAM=$(RELEASE) $(END_TO_END) --profile bench --no-capture -- --skip full_bench_node --skip full_bench_recovery_ --skip full_bench_isolation --skip full_bench_failover

bench-node: release tools
	@$(FETCH) kubelet
	@RECKON_PROGRAM=$(RELEASE) $(END_TO_END) --profile bench --no-capture full_bench_node

bench-recovery: release tools
	@RECKON_PROGRAM=$(RELEASE) $(END_TO_END) --profile bench --no-capture full_bench_recovery_
	@.ci/tests --locked --package reckon-simulations --lib --cargo-profile seeds --run-ignored all --profile bench --no-capture full_bench_recovery_

bench-failover: release tools
	@RECKON_PROGRAM=$(RELEASE) $(END_TO_END) --profile bench --no-capture full_bench_failover

bench-isolation: release tools
	@RECKON_PROGRAM=$(RELEASE) $(END_TO_END) --profile bench --no-capture full_bench_isolation

bench-growth: release packages-run sudo
	@$(FETCH) kubectl && .ci/isolated simulations/benchmarks/peers/churn.py $(RELEASE) $(ARGS)

bench-mirror: release packages-run sudo
	@$(FETCH) kubectl kube-apiserver etcd && .ci/isolated api/tests/adoption/benchmark.py $(RELEASE) $(ARGS)

bench-console: release tools
	@api/tests/console benchmark $(RELEASE)

packages-build packages-run packages-test packages-browser packages-conformance packages-host packages-arm64 packages-release: packages-%:
	@.ci/packages $*

# A test cannot ask for the password.
sudo:
	@.ci/sudo $$PPID 'containers and network namespaces need root'
