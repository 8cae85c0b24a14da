#!/usr/bin/env bash
# Runs containers.py in namespaces of its own for users, network, mounts and processes.
(($# > 0)) || exec "$(dirname "$0")/../lib/side-by-side.sh" "$0" image alone compose kubernetes
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
PATH=$PATH:/usr/sbin:/sbin
own=(unshare --map-root-user --net --mount --pid --fork --kill-child --mount-proc)
"${own[@]}" ip link add test type veth 2>/dev/null || {
    echo 'SKIP: this machine allows no namespaces'
    exit 77
}
"${own[@]}" python3 tests/packaging/containers.py "$flotilla" "$tmp" "$@"
