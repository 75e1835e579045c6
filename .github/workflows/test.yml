# Checks a pull request on both architectures.
# The image, the containers and Kubernetes need root and a Debian, and are left to .ci/run.
name: test

on:
  pull_request:
  push:
    branches: [main]
  workflow_call: # a release waits for these tests

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          fetch-depth: 0 # the tests of upgrades check out the releases
          persist-credentials: false
      - uses: actions/setup-python@ece7cb06caefa5fff74198d8649806c4678c61a1 # v6.3.0
        with:
          python-version: "3.15"
      - uses: actions/setup-node@8fccf151e3ba8038c300f83b40c8fd1e94f9c5ce # v7.2.0
        with:
          node-version: 26
          package-manager-cache: false
      - uses: azure/setup-helm@9bc31f4ebc9c6b171d7bfbaa5d006ae7abdb4310 # v5.0.1
      - run: make install
      - run: make check
        if: matrix.runner == 'ubuntu-24.04'
      # The tests of memory make cgroups. Without this right they would need a guest, which ARM does not have.
      - run: sudo chown "$USER" /sys/fs/cgroup /sys/fs/cgroup/cgroup.procs
      - run: make test
      - run: make smoke ARGS="-k 'not containers and not page'"
