name: CI

on:
  push:
    branches: [main, "release/*"]
  pull_request:
  workflow_call: # from publish.yml

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    name: shard ${{ matrix.shard }}
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4, 5, 6]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      # As root on Debian 12, the tests install their services.
      image: python:3.15-bookworm
      # --init reaps the orphans of killed processes. The tests keep their files in shared memory if there is enough.
      options: --init --tmpfs /dev/shm:rw,exec,size=6g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the release checks read the history
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
        env:
          TEST_SHARD: ${{ matrix.shard }}
      - name: Upload the report
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v6
        with:
          name: shard-${{ matrix.shard }}
          path: build/tests
