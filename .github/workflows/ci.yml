# Runs the steps of .ci/run side by side. They need root on Debian 12, Go, micromamba, and the privileges to start container runtimes.
name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch: &with-full
    inputs:
      full:
        description: Run what a release requires
        type: boolean
  workflow_call: *with-full
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}-${{ inputs.full && 'full' || 'default' }}
  cancel-in-progress: true
jobs:
  steps:
    strategy:
      fail-fast: false
      matrix:
        steps:
          - lint render
          - test faults simulator privileged library
          - browser prometheus published pip demo restricted
          - nvidia containerd containerd-1.7 containerd-newest crio
          - schedulers images
          - cluster
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container: &debian
      image: golang:1.27-bookworm
      # The nested runtimes keep their overlay file systems in these volumes, because overlays cannot be stacked.
      options: --privileged --init --cgroupns=host --volume /tmp --volume /github/home/.cache
    steps: &run-steps
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0  # the upgrade tests run earlier releases
          persist-credentials: false
      - run: apt-get update && apt-get install -y bzip2  # the next step unpacks with it
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/install-toolchain
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # The built programs. NVIDIA's files are proprietary, and Docker's data is large.
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/pip
            ~/.cache/vgpu-*
            !~/.cache/vgpu-nvidia
            !~/.cache/vgpu-docker*
          key: ${{ matrix.steps }}-${{ hashFiles('**/requirements.lock', 'tests/*/*.mod', 'tests/*/*.sh') }}
          restore-keys: ${{ matrix.steps }}-
      # Go's caches would take 6 of the runner's 14 GB of disk.
      - run: .ci/run ${{ inputs.full && '--full' || '' }} --set-up ${{ matrix.steps }} && go clean -cache -modcache
      - run: .ci/run ${{ inputs.full && '--full' || '' }} ${{ matrix.steps }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: ${{ matrix.steps }}
          path: build/ci
  full-steps:
    if: inputs.full
    strategy:
      fail-fast: false
      matrix:
        steps: [autoscalers, benchmarks, kueue, library-platforms, runner, vm]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container: *debian
    steps: *run-steps
