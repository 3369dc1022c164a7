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
      # As root on Debian 12, the tests install their services. They run on the image's Python 3.13, and the
      # version-sensitive ones also on Debian's 3.11.
      image: python:3.13-bookworm
      # --init reaps the orphans of killed processes. The tests keep their files in shared memory if there is enough.
      options: --init --tmpfs /dev/shm:rw,exec,size=6g
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the release checks read the history
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update -qq
          apt-get install -qq --yes --no-install-recommends python3-venv
      - run: .ci/run
        env:
          TEST_SHARD: ${{ matrix.shard }}
      - name: Upload the report
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v6
        with:
          name: shard-${{ matrix.shard }}
          path: build/tests
