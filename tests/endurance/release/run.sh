#!/usr/bin/env bash
# Unpacks the packages of the last release and of this tree, and starts the release run with them: ../README.md.
# The run has its own network, mounts and processes, so nothing of it outlives it.
set -uo pipefail
cd "$(dirname "$0")/../../.." || exit 2
# shellcheck source=../../../scripts/lib.sh
. scripts/lib.sh
need_program
((EUID == 0)) || die 'the release run needs root, for its network namespaces and mounts'
build_released "$(last_release)"
packages=$(mktemp -d)
trap 'rm -rf "$packages"' EXIT

# unpack PROGRAM FOLDER: makes the packages of the program's build, and unpacks them.
unpack() {
    local build=${1%/bin/*} package
    { cmake --build "$build" --target product && cpack --config "$build/CPackConfig.cmake" -B "$2.deb"; } >"$2.log" 2>&1 ||
        die "no packages of $build: $(tail -5 "$2.log")"
    for package in "$2.deb"/*.deb; do dpkg-deb -x "$package" "$2" || exit 2; done
}
unpack "$released" "$packages/old"
unpack "$flotilla" "$packages/new"

usr=$packages/new/usr
export FLOTILLA=$usr/bin/flotilla FLOTILLA_RELEASED=$packages/old/usr/bin/flotilla FLOTILLA_LIBRARY=$usr/lib/libflotilla.so.0
export FLOTILLA_ALERTS=$usr/share/flotilla/monitoring/alerts.yml NODE_PATH=$PWD/build/npm/node_modules
export PYTHONPATH=$usr/lib/python3/dist-packages:$PWD/tests/endurance PYTHONDONTWRITEBYTECODE=1 PATH=/usr/bin:/usr/sbin:$PATH
# `ip netns` keeps its names in /run.
unshare --net --mount-proc --pid --fork --kill-child sh -ec \
    'mount -t tmpfs none /run; ip link set lo up; exec python3 -u -m release "$@"' sh "$@"
