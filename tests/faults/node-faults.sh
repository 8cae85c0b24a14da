#!/usr/bin/env bash
# Runs clusters of real processes under faults and load. Their histories must be linearizable (spec/node/README.md).
#
#   tests/faults/node-faults.sh [ROUNDS [WORDS]]      default: 1 round of all scenarios
#
# WORDS: runs only the scenarios whose names contain this text.
# FAULTS_GROUPS (1): divides the scenarios into so many groups, which run at the same time. Needs namespaces.
# FAULTS_SEED (1): chooses the order of the scenarios after the first round, and the nodes that are killed at random.
# FLOTILLA, FLOTILLA_LIBRARY, FLOTILLA_ASSERTION_LIBRARY, MACHINE_LIBRARY, POWER_STORE, HISTORY_CHECK: paths of the
# programs and libraries; default: build/release. TMPDIR: the folder for the data. The nodes write and sync much there.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
bin=$PWD/build/release/bin lib=$PWD/build/release/lib
export FLOTILLA=${FLOTILLA:-$bin/flotilla} FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$lib/libflotilla.so}
export FLOTILLA_ASSERTION_LIBRARY=${FLOTILLA_ASSERTION_LIBRARY:-$lib/libflotilla_assertion.so}
export MACHINE_LIBRARY=${MACHINE_LIBRARY:-$lib/libmachine.so} POWER_STORE=${POWER_STORE:-$bin/power_store}
export HISTORY_CHECK=${HISTORY_CHECK:-$bin/history_check}
for file in "$FLOTILLA" "$FLOTILLA_LIBRARY" "$FLOTILLA_ASSERTION_LIBRARY" "$MACHINE_LIBRARY" "$POWER_STORE" "$HISTORY_CHECK"; do
    [ -r "$file" ] || { echo "node-faults: there is no $file: run make build-all first" >&2; exit 2; }
done

# Each group runs in Linux namespaces of its own. So its networks, mounts and processes disappear when it ends, even
# after kill -9.
own=(setpriv --pdeathsig KILL unshare --net --mount --pid --mount-proc --fork --kill-child)
[ "$(id -u)" -eq 0 ] || own+=(--map-root-user)
export OWN_NETWORK=yes
groups=${FAULTS_GROUPS:-1}
if ! command -v ip >/dev/null || ! "${own[@]}" true 2>/dev/null; then
    OWN_NETWORK=no own=() groups=1
fi

dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-faults-XXXXXX")
# Kills the nodes that still run, which is possible with OWN_NETWORK=no. A process id may have been reused, so a process
# is killed only if its command line contains $dir.
clean_up() {
    local pid
    jobs -rp | xargs -r kill -9
    [ $OWN_NETWORK = yes ] || for pid in $(cat "$dir"/*/*/pids 2>/dev/null); do
        ! grep -q "$dir" "/proc/$pid/cmdline" 2>/dev/null || kill -9 "$pid"
    done
    [ -n "${keep:-}" ] || rm -rf "$dir"
}
trap clean_up EXIT
trap 'exit 130' INT TERM
counts=()
for ((group = 1; group <= groups; group++)); do
    mkdir "$dir/$group"
    counts+=("$dir/$group/counts")
    # The shell is process 1 of the namespace, which must collect the nodes that have ended.
    "${own[@]}" bash -c '"$@"; exit' bash luajit spec/node/run.lua "$dir/$group" "${1:-1}" "${2:-}" $group "$groups" &
done
wait
luajit spec/node/totals.lua "${counts[@]}" && exit
keep=yes
echo "node-faults: histories, logs and data of the failed scenarios are in $dir"
exit 1
