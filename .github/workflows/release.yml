# Builds the packages for a tag such as v0.20.0, and attaches them to a draft of its release.
# It is checked with actionlint, but has not run yet.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  packages:
    # The arm64 programs need the glibc of this system or a later one. Debian 12 and its Raspberry Pi OS have that.
    runs-on: ubuntu-22.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Check that the tag is the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml

      - name: Install the compilers
        run: |
          sudo apt-get update
          sudo apt-get install --yes musl-tools gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
          rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$rust" --profile minimal --target x86_64-unknown-linux-musl,aarch64-unknown-linux-gnu
          rustup default "$rust"

      - name: Build the packages
        run: |
          scripts/package --arch x86-64
          scripts/package --arch arm64

      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See docs/operations/changelog.md." target/packages/*
