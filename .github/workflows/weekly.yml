# Runs the stages of `make test-full` that are too long for every commit, and measures coverage. See docs/contributing/testing.md.
name: Weekly

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

jobs:
  stage:
    name: ${{ matrix.stage }}
    strategy:
      fail-fast: false
      matrix:
        stage: [long, mutants, wheel-git, celery, sqlite-newest, rabbitmq4, postgres13, postgres-newest, coverage]
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    container: # the same as in ci.yml
      image: python:3.15-bookworm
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
      - uses: mamba-org/setup-micromamba@v3 # for the stages that install from conda-forge
        with:
          init-shell: none
      - run: make test-full STAGE=${{ matrix.stage }}
      - name: Upload the report
        if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v6
        with:
          name: ${{ matrix.stage }}
          path: |
            build/tests
            build/coverage
