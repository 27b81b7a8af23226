# Two commands for everyone: `make up` and `make test`. Each installs what is missing from the distribution, builds, and runs.
#
# The build cache is outside the clone, so that all clones share RocksDB and a fresh clone in the same place builds quickly. Everything is
# built as the calling user; agents and the tests' network namespaces take root, through sudo. docs/development.md has the details.

ifneq ($(shell uname -s),Linux)
$(error Reckon runs on Linux only, for its nodes are Linux containers; this is $(shell uname -s))
endif

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

CACHE := $(or $(RECKON_CACHE),$(or $(XDG_CACHE_HOME),$(HOME)/.cache)/reckon)
export RECKON_CACHE := $(CACHE)
# A folder for each clone: cargo takes what another clone of the same sources built for its own, with that clone's paths in it. It is
# shown in the clone as `target`, where one looks for it. A new one begins with others' packages from another clone's (`.ci/target`).
export CARGO_TARGET_DIR := $(CACHE)/target/$(shell printf %s '$(CURDIR)' | cksum | cut -d' ' -f1)
export ROCKSDB_STATIC := 1
export RUSTC_WRAPPER ?= $(CURDIR)/.ci/rustc
# These would override what .cargo/config.toml sets, and build everything twice.
unexport RUSTFLAGS CC CXX

# Development builds link a prebuilt RocksDB where one can be had. Release builds compile it for the target CPU.
WITH_ROCKSDB := ROCKSDB_LIB_DIR=$$(.ci/rocksdb-prebuilt) && export ROCKSDB_LIB_DIR &&
WITH_RELEASE_ROCKSDB := ROCKSDB_LIB_DIR=$$(.ci/rocksdb) && export ROCKSDB_LIB_DIR &&
WITH_TEST_TOOLS := RECKON_KUBECTL=$$(.ci/kubectl) && RECKON_MOTO=$$(.ci/moto) && RECKON_DUCKDB=$$(.ci/duckdb) && \
	RECKON_HELM=$$(.ci/helm) && RECKON_PYTHON_CLIENT=$$(.ci/python-client) && \
	export RECKON_KUBECTL RECKON_MOTO RECKON_DUCKDB RECKON_HELM RECKON_PYTHON_CLIENT && $(WITH_ROCKSDB)
# The log's benchmarks need etcd's client and other features of common dependencies, so only `test-full` builds them.
PACKAGES := --workspace --exclude reckon-benchmarks

RECKON := $(CARGO_TARGET_DIR)/debug/reckon
RELEASE := $(CARGO_TARGET_DIR)/release/reckon
RELEASE_PGO := $(CARGO_TARGET_DIR)/optimized/reckon
# Flags for `reckon up`: make up ARGS='--agents 0 --simulated-nodes 100'
ARGS :=
AGENTLESS := $(filter --agents=0,$(subst --agents 0,--agents=0,$(ARGS)))
SUDO := $(if $(filter 0,$(shell id -u)),,sudo)

.PHONY: help up test test-full quick test-release test-release-pgo build build-tests lint exchanges compatibility conformance release release-pgo \
	package bench-log bench-network bench-node clean target packages-build packages-run packages-test packages-conformance packages-release sudo \
	test-console bench-console packages-browser

help:
	@echo "make up [ARGS=…]       build, and start a cluster on this machine (see 'reckon up --help')"
	@echo "make test              lint, build, and run the tests, end-to-end ones included"
	@echo "make test-full         the same, and the long suites: 100 seeds, the rolling upgrade, the packages, the browser"
	@echo "make test-console      test the web console in Chromium"
	@echo "make quick P=PACKAGE   build one package without optimisation and run its tests (ARGS: a filter)"
	@echo "make build             build the program, target/debug/reckon"
	@echo "make lint              formatting, clippy, and the linters of the scripts and of the console"
	@echo "make exchanges         replay what a real kube-apiserver answered, and count the equal answers"
	@echo "make conformance E2E=… run Kubernetes' conformance suite from your e2e.test and agnhost (see docs/compatibility.md)"
	@echo "make release           build the program for production, target/release/reckon"
	@echo "make release-pgo       the same with profile-guided optimisation; takes up to an hour"
	@echo "make package           build a .deb and a tarball of the release build, in target/packages"
	@echo "make test-release      run the end-to-end tests on the release build (or: test-release-pgo)"
	@echo "make bench-log         measure the log beside etcd; takes long (BENCH='writes --help': parts of it)"
	@echo "make bench-network     measure the Service proxy, DNS and the agent's memory"
	@echo "make bench-console     measure the console with 10,000 pods and 1,000,000 events"
	@echo "make bench-node        measure how fast pods start and what the agent costs, beside the kubelet"
	@echo "make clean             remove what was built from this clone ($(CARGO_TARGET_DIR))"

up: $(if $(AGENTLESS),,packages-run) build
	$(if $(AGENTLESS),,$(SUDO)) $(RECKON) up $(ARGS)

# The tests come last, so that the output ends with the runner's summary.
test: packages-run packages-test sudo lint compatibility
	@$(WITH_TEST_TOOLS) .ci/tests short $(PACKAGES)

test-full: packages-run packages-test sudo lint compatibility test-console
	@$(WITH_ROCKSDB) cargo check --locked
	@$(WITH_ROCKSDB) cargo clippy --locked --all-targets --package reckon-benchmarks -- -D warnings
	@$(WITH_ROCKSDB) cargo test --locked --package reckon-benchmarks
	@$(WITH_TEST_TOOLS) RECKON_RELEASED=$$(.ci/released) && RECKON_INSTALLED=$$(.ci/installed) && \
	RECKON_TRAEFIK=$$(.ci/traefik) && RECKON_PROMETHEUS=$$(.ci/debian-program prometheus prometheus) && \
	export RECKON_RELEASED RECKON_INSTALLED RECKON_TRAEFIK RECKON_PROMETHEUS && .ci/tests full $(PACKAGES)

test-console: build-tests packages-run packages-test packages-browser sudo
	@.ci/console tests $(RECKON)

quick: packages-build packages-run packages-test target
	@$(WITH_TEST_TOOLS) .ci/quick $(P) $(ARGS)

build: packages-build target
	@$(WITH_ROCKSDB) cargo build --locked

# Builds the program too. Tests turn on features of their own, so `build` beside this would compile our packages a second time.
build-tests: packages-build target
	@$(WITH_ROCKSDB) cargo test $(PACKAGES) --locked --no-run

# With kube-apiserver's recorded and live answers, with real projects' manifests, and with the data and flags of earlier releases.
compatibility: build-tests packages-test sudo
	@.ci/isolated .ci/exchanges $(RECKON)
	@.ci/access-reviews $(RECKON)
	@.ci/manifests $(RECKON)
	@.ci/compatibility $(RECKON)
	@PYTHONDONTWRITEBYTECODE=1 .ci/isolated python3 .ci/conformance_test.py

lint: packages-build packages-test target
	cargo fmt --all --check
	@.ci/lint-scripts
	@.ci/console lint
	@.ci/alerts
	@$(WITH_ROCKSDB) cargo clippy $(PACKAGES) --all-targets --locked -- -D warnings
	@if cargo deny --version >/dev/null 2>&1; then cargo deny check; else echo "cargo-deny is not installed: licences and advisories are not checked"; fi

# A real directory of that name was made by cargo without make, and is left alone.
target:
	@.ci/target $(CARGO_TARGET_DIR); [ -d target ] && [ ! -L target ] || ln -sfn $(CARGO_TARGET_DIR) target

clean:
	rm -rf $(CARGO_TARGET_DIR)

exchanges: build packages-test sudo
	@.ci/isolated .ci/exchanges $(RECKON)

# Variables on make's command line reach the script through its environment.
conformance: build packages-run packages-test packages-conformance sudo
	@.ci/conformance $(RECKON)

release: packages-build target
	@$(WITH_RELEASE_ROCKSDB) cargo build --release --locked
	@echo $(RELEASE)

release-pgo: packages-build packages-release target
	@$(WITH_RELEASE_ROCKSDB) .ci/release-pgo

package: release
	@packaging/build $(RELEASE) $(CARGO_TARGET_DIR)/packages

test-release: PROGRAM := $(RELEASE)
test-release-pgo: PROGRAM := $(RELEASE_PGO)
test-release test-release-pgo: test-%: % packages-run packages-test sudo
	@$(WITH_TEST_TOOLS) RECKON_PROGRAM=$(PROGRAM) .ci/tests short $(PACKAGES) --test e2e

# Benchmarks have no pass mark, and their figures are only as good as the machine is idle.
BENCH := all
bench-log: release-pgo
	@etcd=$$(.ci/etcd) && echo "etcd: $$etcd" && $(WITH_RELEASE_ROCKSDB) cargo build --release --locked -p reckon-benchmarks && \
	RECKON_ETCD=$$etcd $(CARGO_TARGET_DIR)/release/reckon-benchmarks --reckon $(RELEASE_PGO) $(BENCH)

bench-network: release packages-run packages-test sudo
	@$(WITH_TEST_TOOLS) RECKON_PROGRAM=$(RELEASE) cargo test $(PACKAGES) --locked --test kernel --test e2e -- full_bench_ --skip full_bench_node --nocapture --test-threads 1

bench-node: release packages-run packages-test sudo
	@$(WITH_TEST_TOOLS) RECKON_KUBELET=$${RECKON_KUBELET-$$(.ci/kubelet)} RECKON_PROGRAM=$(RELEASE) \
	cargo test $(PACKAGES) --locked --test e2e -- full_bench_node --nocapture

bench-console: release packages-test packages-browser sudo
	@.ci/console benchmark $(RELEASE)

packages-build packages-run packages-test packages-browser packages-conformance packages-release: packages-%:
	@.ci/packages $*

# Asked for once, at the beginning, and not in the middle of a test.
sudo:
	@[ -z "$(SUDO)" ] || sudo -n true 2>/dev/null || { echo "sudo: the end-to-end tests run containers"; sudo -v; }
