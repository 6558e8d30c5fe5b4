name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call: # from release.yml

permissions: {contents: read}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      # The API check and the upgrade tests need the commits of the releases.
      - uses: actions/checkout@v5
        with: {fetch-depth: 0, persist-credentials: false}
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod, cache: false}
      - run: sudo env "PATH=$PATH" .ci/run
      - if: failure()
        run: sudo chown -R "$USER" artifacts
      - if: failure()
        uses: actions/upload-artifact@v6
        with: {name: test-reports, path: artifacts/ci, retention-days: 7}

  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod, cache: false}
      - run: make check-vulnerabilities
