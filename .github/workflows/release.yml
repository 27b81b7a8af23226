# A tag such as v0.3.0 runs the checks, builds the packages of every platform, and attaches them to a draft release, which a maintainer publishes.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: "0"

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the version in Cargo.toml
        run: |
          grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml ||
            { echo "the tag $GITHUB_REF_NAME is not the version in Cargo.toml" >&2; exit 1; }

  test:
    name: make verify ARGS=${{ matrix.suite }}
    needs: version
    strategy:
      fail-fast: false
      matrix:
        # The conformance suite needs programs that the runner lacks, and the guest's image needs a Debian machine.
        suite: [lint, unit, system, long, judges, seeds, release, endurance, arm64]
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
      - run: make verify PGO=1 ARGS='${{ matrix.suite }} --excuse reference'
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: verify-${{ matrix.suite }}
          path: target/verify/

  package:
    name: make ${{ matrix.target }} on ${{ matrix.runner }}
    needs: version
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, target: packages-run node-image PGO=1, image: "rust:1-bookworm" }
          - { runner: ubuntu-24.04-arm, target: packages-run node-image, image: "rust:1-bookworm" }
          - { runner: macos-15, target: package-client }
          - { runner: macos-15-intel, target: package-client }
    runs-on: ${{ matrix.runner }}
    # A program needs a glibc as new as the one that it was linked with, so it is built on Debian 12. mmdebstrap needs to mount.
    container:
      image: ${{ matrix.image }}
      options: --privileged
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: make ${{ matrix.target }}
        env:
          MAINTAINER: ${{ vars.MAINTAINER }}
          CARGO_PROFILE_RELEASE_DEBUG: line-tables-only
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ matrix.runner }}
          path: ~/.cache/reckon/target/*/packages/*
          if-no-files-found: error

  draft:
    needs: [test, package]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: packages-*
          path: artifacts
      # Both Linux jobs build the chart, under one name.
      - name: Collect the packages and their checksums
        run: |
          mkdir packages
          find artifacts -type f -exec cp {} packages \;
          packaging/checksums packages
      - name: Create the draft
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Reckon ${GITHUB_REF_NAME#v}" --notes "" packages/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
