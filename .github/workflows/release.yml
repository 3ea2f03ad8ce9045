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
    runs-on: ubuntu-latest
    # The arm64 programs may need the glibc that they are linked with, so they are built on Debian 12, whatever the runner is.
    container: rust:1-bookworm
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Check that the tag is the version
        run: grep --fixed-strings --line-regexp "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml

      - name: Install the tools
        run: |
          apt-get update
          apt-get install --yes gh musl-tools gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user
          rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$rust" --profile minimal --target x86_64-unknown-linux-musl,aarch64-unknown-linux-gnu
          rustup default "$rust"
          cargo install --locked --version '^0.19' cargo-deny

      - name: Check the dependencies for advisories
        run: cargo-deny --locked --target x86_64-unknown-linux-musl --target aarch64-unknown-linux-gnu check advisories

      - name: Build the packages
        run: |
          # The checkout belongs to the runner's user, and the container runs as root.
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          scripts/package --arch x86-64
          scripts/package --arch arm64

      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See docs/operations/changelog.md." target/packages/*
