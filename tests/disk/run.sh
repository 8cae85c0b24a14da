#!/usr/bin/env bash
# Fills and empties the small disks of real nodes, as seeds decide. disk_seed.py has the checks.
#
#   tests/disk/run.sh [--jobs N] [--set NAME=VALUE]... SEED|FIRST-LAST...
#
# $FLOTILLA is the program under test. The disks are sparse files in $TMPDIR.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
PATH=$PATH:/usr/sbin:/sbin

skip() {
    [ "${FLOTILLA_STRICT:-}" != 1 ] || die "$1"
    echo "SKIP: $1"
    exit 77
}
((EUID == 0)) || skip 'needs root, to mount file systems of its own'
command -v mkfs.ext4 >/dev/null || skip 'mkfs.ext4 is missing (package e2fsprogs)'
{ losetup --find && unshare --mount --net ip link set lo up; } &>/dev/null || skip 'needs loop devices and namespaces'
python3 -c 'import redis' 2>/dev/null || skip 'needs the package python3-redis'
FLOTILLA=$flotilla PYTHONPATH=$PYTHONPATH:$PWD/tests/endurance exec python3 -u tests/disk/disk_campaign.py "$@"
