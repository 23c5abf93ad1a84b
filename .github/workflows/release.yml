# Builds the release for a tag such as v0.1.8, and attaches its files. This workflow has not run on GitHub yet.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-latest
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: apt-get update && apt-get install -y binutils python3-venv python3-pip libc6-arm64-cross libc6-armhf-cross gh
      - run: cross/release --install "${GITHUB_REF_NAME#v}"
      # A published release may be immutable, so it stays a draft until it has its files.
      - name: Attach the files, and publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release view "$GITHUB_REF_NAME" || gh release create "$GITHUB_REF_NAME" --draft --notes-file CHANGELOG.md
          find target/dist -type f -exec gh release upload --clobber "$GITHUB_REF_NAME" {} +
          gh release edit "$GITHUB_REF_NAME" --draft=false
