# Runs .ci/run, which needs root on Debian 12. This workflow has not run on GitHub yet.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-latest
    container:
      image: rust:1.95-bookworm
      # The tests create namespaces and Docker engines, whose data in /tmp cannot lie on an overlay.
      # They also create control groups with limits, which version 2 allows only below a group without processes or the root.
      options: --privileged --cgroupns=host --init --volume /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: .ci/run
