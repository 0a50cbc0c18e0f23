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
  # A push or a pull request has one job on Linux, ci. The other events have a job for each part of the soak.
  plan:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.soak.outputs.parts || '["ci"]' }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: soak
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: echo "parts=$(.ci/soak --list | cut -d' ' -f1 | jq -Rcn '[inputs]')" >>"$GITHUB_OUTPUT"

  first-tier:
    name: first tier on ${{ matrix.system }}
    strategy:
      fail-fast: false
      matrix:
        system: [windows-2025, macos-15]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
      - run: go test -timeout 30m ./...
      - name: The tour
        run: go run ./cmd/kvctl demo --tour

  checks:
    name: ${{ matrix.part }}
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.plan.outputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The scripts install Debian's packages, and some tests create network namespaces as root.
    container:
      image: golang:1.27-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the compatibility checks take releases from the history, and fail without it
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: "26"
      - name: Let git use the checkout of another user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@v6
        with:
          path: |
            /go/pkg/mod
            ~/.cache
          key: ${{ runner.os }}-${{ hashFiles('**/go.sum') }}
          restore-keys: ${{ runner.os }}-
      - name: Checks of every push
        if: matrix.part == 'ci'
        run: .ci/run
      - name: Long checks
        if: matrix.part != 'ci'
        run: make soak PART=${{ matrix.part }}
