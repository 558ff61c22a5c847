name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
    - uses: actions/checkout@v4
      with:
        fetch-depth: 0 # the tests of upgrades build an earlier commit
        persist-credentials: false
    - uses: actions/setup-go@v5
      with:
        go-version: 1.26.x
        cache-dependency-path: "**/go.sum"
    - uses: actions/setup-python@v5
      with:
        python-version: "3.11"
    - name: Allow user namespaces, in which the tests run whole clusters
      run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - run: .ci/run

  workflows:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
    - uses: actions/checkout@v4
      with:
        persist-credentials: false
    - uses: mamba-org/setup-micromamba@v2
    - run: make workflows
