#!/usr/bin/env bash
# Simulates the same seeds with a build by gcc (release) and one by clang (ASan, UBSan). A run depends only on its seed,
# so both builds must print the same hash of its events.
#
#   tests/sim/sim-compilers.sh [FIRST] [COUNT]      default: seeds 1 to 3, two virtual minutes each
set -euo pipefail
cd "$(dirname "$0")/../.."
first=${1:-1}
count=${2:-3}
for preset in release clang; do
    cmake --preset $preset >/dev/null
    cmake --build --preset $preset -j"${JOBS:-$(nproc)}" --target flotilla >/dev/null
done
# hashes PRESET: prints for each run the line with its hash, but without the speed, which may differ.
hashes() {
    "build/$1/bin/flotilla" sim --seed "$first" --seeds "$count" --minutes 2 --jobs "${JOBS:-2}" |
        grep '^seed ' | sed 's/ ([0-9]*x)//'
}
release=$(hashes release)
clang=$(hashes clang)
echo "$release"
[ "$release" = "$clang" ] || {
    echo "under clang, with sanitizers:"
    echo "$clang"
    exit 1
}
