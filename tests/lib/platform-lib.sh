# shellcheck shell=bash
# image.sh and service.sh source this file first. They need root, a mirror of Debian, and `make package`.
#
#   need PROGRAM...   skips the test if a program is missing
#   can COMMAND...    skips the test if the machine refuses the command
#   $packages         the folder of the packages
#   $suite            the release of this machine, which has built them
# shellcheck source=../setup.sh
. "$(dirname "${BASH_SOURCE[0]}")/../setup.sh"
# shellcheck source=../../scripts/tree-lib.sh
. scripts/tree-lib.sh

skip() {
    echo "SKIP: $*"
    exit 77
}

need() {
    local program
    for program; do
        command -v "$program" >/dev/null || skip "there is no $program: run scripts/deps.sh platforms"
    done
}

can() { "$@" >"$tmp/refusal" 2>&1 </dev/null || skip "this machine cannot run $1: $(tail -3 "$tmp/refusal")"; }

((EUID == 0)) || skip 'it needs root'
can unshare --mount --net --pid --fork true
packages=${flotilla%/bin/*}/packages
[ -d "$packages" ] || die "there is no $packages: run make package first"
# shellcheck disable=SC2034 # the tests use it
suite=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
