# SPDX-License-Identifier: Apache-2.0
name: test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *" # for the job long
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The committed BPF objects come from the compiler of Debian 12, and the kernels from Debian's archive.
  check:
    runs-on: ubuntu-24.04
    container: golang:1.27-bookworm
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: make check
      - run: make kernels # in QEMU, so the container needs no privileges

  # With the job check, this has the steps of .ci/run. Tests load BPF programs, so they run as root on the host.
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # root has its own
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: sudo env "PATH=$PATH" CI=true SECOND_TRY=1 make demo test # without micromamba, as on a user's machine
      - uses: mamba-org/setup-micromamba@v2
      - run: |
          for part in concurrent guards simulation spin; do
            sudo env "PATH=$PATH" CI=true SECOND_TRY=1 test/kit/scripts/test.sh "$part"
          done
      - run: sudo env "PATH=$PATH" test/kit/scripts/deb.sh

  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        target: [test-race, test-long]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build the previous release
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache: false # root has its own
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo env "PATH=$PATH" CI=true make ${{ matrix.target }}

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
