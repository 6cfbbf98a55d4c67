# The jobs of .ci/run, side by side, and each night at full length. The tests mount FUSE and make namespaces, so the container is privileged.
name: ci
on:
  push:
  pull_request:
  schedule:
    - cron: "47 2 * * *"
permissions:
  contents: read
jobs:
  ci:
    name: ${{ matrix.job }}
    strategy:
      fail-fast: false
      matrix:
        job: [check, long, sanitizers, lint]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # a test builds the last release from the history
      - run: git config --global --add safe.directory "$PWD"
      - run: bash .ci/run ${{ matrix.job }}
        env:
          FULL: ${{ github.event_name == 'schedule' && '1' || '' }}
