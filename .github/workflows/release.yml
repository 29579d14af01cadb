# Builds, tests and attests the files of a release. It publishes nothing: see RELEASING.md.
name: release

on:
  workflow_dispatch:
    inputs:
      version:
        description: The version, such as 1.2.3
        required: true
      image:
        description: Where the image will be published, without a tag
        required: true

permissions:
  contents: read

jobs:
  build:
    timeout-minutes: 180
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
      - run: apt-get update && apt-get install --yes zip
      - run: make check-vulnerabilities
      - run: make release VERSION="$RELEASE_VERSION" IMAGE="$RELEASE_IMAGE"
        env:
          RELEASE_VERSION: ${{ inputs.version }}
          RELEASE_IMAGE: ${{ inputs.image }}
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: release
          path: bin/release
          if-no-files-found: error

  # A separate job, so that no test or dependency runs with the right to sign.
  attest:
    needs: build
    timeout-minutes: 15
    runs-on: ubuntu-24.04
    permissions:
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: release
      - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-path: manykv*
