# Runs the quick steps of .ci/run without privileges, and then all of it, which needs root on Debian 12.
# This workflow has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  quick:
    runs-on: ubuntu-latest
    env:
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component rustfmt,clippy
      - run: .ci/run format lints tests

  run:
    needs: quick
    runs-on: ubuntu-latest
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and Docker engines, whose data in /tmp cannot lie on an overlay.
      # They also create control groups with limits, which version 2 allows only below a group without processes or the root.
      options: --privileged --cgroupns=host --init --volume /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/run
