name: Release

# Only final versions: GitHub would rename the packages of a prerelease, which have a ~ in their names.
on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+']

permissions: {}

jobs:
  test:
    uses: ./.github/workflows/ci.yml
    permissions: {contents: read}

  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-go@v6
        with: {go-version-file: go.mod, cache: false}
      - run: make package
      - uses: actions/upload-artifact@v6
        with: {name: dist, path: dist, if-no-files-found: error, retention-days: 1}

  # The build and its tools never see a token that can write.
  publish:
    needs: [test, package]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions: {contents: write}
    steps:
      - uses: actions/download-artifact@v7
        with: {name: dist}
      - run: |
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" ./* --repo "$GITHUB_REPOSITORY" --verify-tag \
            --notes "See [CHANGELOG.md]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
        env:
          GH_TOKEN: ${{ github.token }}
