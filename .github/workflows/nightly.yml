name: nightly

on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed of a night to repeat; empty for a new one

permissions:
  contents: read

jobs:
  nightly:
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        part: [simulations, race, limits, integrations, faults, jepsen]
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
        if: matrix.part == 'integrations'
      - run: .ci/nightly ${{ matrix.part }}
        env:
          SEED: ${{ inputs.seed }}
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        if: failure()
        with:
          name: evidence-${{ matrix.part }}
          retention-days: 14
          path: |
            jepsen-runs/**/*.log
            jepsen-runs/**/*.json*
            jepsen-runs/**/report.html
            **/testdata/fuzz
            /tmp/manykv-sim-*
