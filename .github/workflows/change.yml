name: change

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: change-${{ github.head_ref || github.sha }}
  cancel-in-progress: true

jobs:
  test:
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        # Steps that compile the same packages share a job. tools/style checks that each step of .ci/run is here.
        steps:
          - style lint
          - test test-wasm crash jepsen
          - gateways console guests demo
          - clients
          - upgrade pods deploy
          - test-slow
          - test-race
    runs-on: ubuntu-24.04
    container: # the fault tests need root, namespaces, TUN and FUSE
      image: golang:1.27-bookworm
      options: --privileged --init --shm-size 6g
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          fetch-depth: 0 # the upgrade tests build earlier releases
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - run: git config --global --add safe.directory '*'
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        if: matrix.steps == 'clients'
      - id: go
        run: |
          {
            echo "version=$(go env GOVERSION)"
            echo "modules=$(go env GOMODCACHE)"
            echo "builds=$(go env GOCACHE)"
          } >>"$GITHUB_OUTPUT"
      # A cache is saved only when Go or a dependency changes. One for each commit would exceed the repository's quota.
      - uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          key: ${{ matrix.steps }}-${{ steps.go.outputs.version }}-${{ hashFiles('**/go.sum', 'Makefile') }}
          path: |
            ${{ steps.go.outputs.modules }}
            ${{ steps.go.outputs.builds }}
            ~/.cache/golangci-lint
      - run: .ci/run ${{ matrix.steps }}

  check:
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        target: [check-platforms, check-vulnerabilities]
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/setup-go@44694675825211faa026b3c33043df3e48a5fa00 # v6.0.0
        with:
          go-version: "1.27"
          check-latest: true
      - run: make ${{ matrix.target }}
