# Runs .ci/run, which needs root on Debian 12, Go, micromamba, and the privileges to start container runtimes.
name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
    inputs:
      full:
        description: Run what a release requires
        type: boolean
permissions:
  contents: read
jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: golang:1.26-bookworm
      # The nested runtimes keep their overlay file systems in these volumes, because overlays cannot be stacked.
      options: --privileged --init --cgroupns=host --volume /tmp --volume /github/home/.cache
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # the upgrade tests run earlier releases
          persist-credentials: false
      - run: apt-get update && apt-get install -y bzip2  # the next step unpacks with it
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ inputs.full && '--full' || '' }}
