# Runs those subjects of .ci/nightly that a hosted runner can do, each in its short form and in a job of its own.
# Most of the others need the files of a release, booted machines, an emulator or Flink.
# This workflow has not run on GitHub yet.
name: Weekly

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  nightly:
    name: ${{ matrix.steps }}
    runs-on: ubuntu-latest
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        steps:
          - thorough seed s3
          - pythons pydantic without-frames sdks
          - features each-feature compile-errors
          - size pip small crate
          - kill large cuts rides
          - power damage clocks elections growth
          - simulator
          - brokers clouds slow-link
          - kafka guide-kafka http-egress database
          - guide-serverless guide-machines guide-pins spreadsheets
          - listener crowd paho sites web-socket
          - hostile fuzzers mistakes
          - mutants rust-mutants
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and control groups, as those of ci.yml do.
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
      - run: .ci/nightly --short ${{ matrix.steps }}
