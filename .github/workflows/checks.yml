name: checks

on:
  push:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  checks:
    name: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 'soak' || 'ci' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # The scripts install Debian's packages, and some tests create network namespaces as root.
    container:
      image: golang:1.26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the compatibility checks build the releases from the history
          persist-credentials: false
      - name: Let git use the checkout of another user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@v4
        with:
          path: |
            /go/pkg/mod
            ~/.cache
          key: ${{ runner.os }}-${{ hashFiles('**/go.sum') }}
          restore-keys: ${{ runner.os }}-
      - name: Checks of every push
        if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - name: Long checks
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: make soak
