name: Weekly

# Advisories and Go releases appear without a commit of ours.
on:
  schedule:
    - cron: '17 5 * * 1'
  workflow_dispatch:

permissions: {contents: read}

jobs:
  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod, cache: false}
      - run: make check-vulnerabilities

  newest-go:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    env:
      GOTOOLCHAIN: local # not the toolchain of go.mod
    steps:
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: actions/setup-go@v6
        with: {go-version: stable, cache: false}
      - run: go build ./cmd/...
      # With CI=true, a test that lacks root or a program would fail instead of being skipped.
      - run: CI=false go test -short ./...
