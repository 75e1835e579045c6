# Checks a pull request on both architectures, with the oldest and the newest Python that the wheels are built for.
# The image, the containers and Kubernetes need root and a Debian, and are left to .ci/run.
name: test

on:
  pull_request:
  push:
    branches: [main]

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
        python: ["3.11", "3.14"]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests of upgrades check out the releases
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
      - uses: azure/setup-helm@v4
      - run: make install PYTHON=python
      - run: make check
        if: matrix.python == '3.11' && matrix.runner == 'ubuntu-24.04'
      - run: make test
      - run: make smoke ARGS="-k 'not containers and not page'"
