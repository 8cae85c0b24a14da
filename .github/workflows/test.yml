# The lanes of make test-all, one job each. Tests that need data of other projects, or a tool that Debian lacks, such as
# lua-language-server, are skipped (tests/README.md).
name: test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  lane:
    name: ${{ matrix.lane }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:12
      options: --init --privileged # tests make network namespaces and mount file systems
    strategy:
      fail-fast: false
      matrix:
        lane: [smoke, system, tsan, sim, dev]
    steps:
      - name: Install git
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git make
          git config --system safe.directory '*'
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests of the releases come from the history
          persist-credentials: false
      - if: matrix.lane == 'smoke'
        run: make test
      - if: matrix.lane == 'dev'
        run: apt-get install -y --no-install-recommends npm # for ESLint
      - if: matrix.lane == 'tsan' || matrix.lane == 'dev'
        run: echo 28 >/proc/sys/vm/mmap_rnd_bits # the sanitizers of Debian 12 crash with more random bits in addresses
      - if: matrix.lane != 'smoke'
        run: make deps-test && scripts/test.sh ${{ matrix.lane }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.lane }}
          path: build/*/*.log
