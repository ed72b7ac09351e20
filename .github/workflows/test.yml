# SPDX-License-Identifier: Apache-2.0
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  # The committed BPF objects come from the compiler of Debian 12.
  check:
    runs-on: ubuntu-24.04
    container: golang:1.27-bookworm
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make check

  # These load BPF programs, so they run as root on the host.
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        targets: [demo test RACE=1, test-long]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build the previous release
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # root has its own
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo env "PATH=$PATH" CI=true make ${{ matrix.targets }}

  # The client's tests that need no agent, on the systems that most users have.
  laptop:
    runs-on: ${{ matrix.system }}
    timeout-minutes: 20
    strategy:
      fail-fast: false
      matrix:
        system: [macos-15, windows-2025]
    defaults:
      run:
        shell: bash
    steps:
      - run: git config --global core.autocrlf false # bash reads no CRLF
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - run: test/kit/scripts/laptop.sh -v
