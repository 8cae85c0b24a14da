# The lanes of make test-all and the lane old, one job each. Tests that need data of other projects are skipped (tests/README.md).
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
        lane: [smoke, system, tsan, sim, dev, old]
    steps:
      - name: Install git
        run: |
          apt-get update
          apt-get install -y --no-install-recommends bzip2 ca-certificates git make
          git config --system safe.directory '*'
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the tests of the releases come from the history
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Install GCC, CMake and Node.js
        shell: bash
        run: |
          micromamba create -q -y -p /opt/tools --override-channels -c conda-forge gcc_impl_linux-64=16 cmake=4.4 nodejs=26
          cd /usr/local/bin
          ln -s /opt/tools/bin/{cmake,ctest,cpack,node,npm,npx} .
          printf '#!/bin/sh\nexec /opt/tools/bin/x86_64-conda-linux-gnu-gcc --sysroot=/ "$@"\n' | tee cc >gcc
          chmod +x cc gcc
      - if: matrix.lane == 'smoke'
        run: make test
      - if: matrix.lane == 'tsan' || matrix.lane == 'dev'
        run: echo 28 >/proc/sys/vm/mmap_rnd_bits # the sanitizers of Debian 12 crash with more random bits in addresses
      - if: matrix.lane != 'smoke'
        run: make deps-test && scripts/test.sh ${{ matrix.lane }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.lane }}
          path: build/*/*.log
