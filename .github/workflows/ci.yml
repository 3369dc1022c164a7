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
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: tests
            command: .ci/run
            report: build/tests
          # A separate job, because measuring coverage slows the tests.
          - name: coverage
            command: make coverage
            report: build/coverage
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      # As root on Debian 12, the tests install their services. They run on the image's Python 3.13, and the
      # version-sensitive ones also on Debian's 3.11.
      image: python:3.13-bookworm
      # --init reaps the orphans of killed processes. The tests keep their files in shared memory if there is enough.
      options: --init --tmpfs /dev/shm:rw,exec,size=6g
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases from the history
          persist-credentials: false
      - name: Prepare the container
        run: |
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update -qq
          apt-get install -qq --yes --no-install-recommends python3-venv
      - run: ${{ matrix.command }}
      - name: Upload the report
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.name }}
          path: ${{ matrix.report }}
