# Every change: the tests and linters, the manual, and the other platforms. Every week, and on request: the long suites.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  CARGO_INCREMENTAL: "0"

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            ~/.cache/reckon/target/*/debug/build/*
            !~/.cache/reckon/target/*/debug/build/*reckon*
          key: test-${{ runner.arch }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
      - run: .ci/run

  docs:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: make docs
        env:
          RECKON_SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.sha }}
      - uses: actions/upload-artifact@v4
        with:
          name: manual
          path: target/book/

  platforms:
    name: make ${{ matrix.target }} on ${{ matrix.runner }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-15, target: package-client }
          - { runner: ubuntu-24.04, target: check-platforms }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: make ${{ matrix.target }}

  long:
    name: make verify ARGS=${{ matrix.suite }}
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    strategy:
      fail-fast: false
      matrix:
        # The conformance suite needs programs that the runner lacks. The release workflow has the suites of the release build.
        suite: [lint, long, judges, seeds, arm64]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The upgrade tests build the last release from history.
          fetch-depth: 0
      - run: rustup toolchain install
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: make verify ARGS='${{ matrix.suite }} --excuse reference'
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: verify-${{ matrix.suite }}
          path: target/verify/
