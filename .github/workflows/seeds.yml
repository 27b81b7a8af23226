# Every night, and on request: new seeds of both simulations. The end of a failed job's log has the commands that repeat its failures.
name: Seeds

on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

env:
  CARGO_INCREMENTAL: "0"

jobs:
  simulate:
    name: reckon simulate ${{ matrix.arguments }}
    strategy:
      fail-fast: false
      matrix:
        arguments: ["--consensus --budget 1h", "--budget 2h"]
    runs-on: ubuntu-24.04
    # The build, the budget, and the search for shorter runs of the failures.
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: make simulate ARGS='${{ matrix.arguments }}'
