#!/usr/bin/env bash
# Runs a soak with counters, and lists the functions, lines and branches that no seed has reached.
#
#   scripts/sim-coverage.sh [SECONDS [PATH...]]      default: 600 s of CPU time; the path of data
#
# The exit code is 1 if a seed fails, or the goal of sim/reach/report.lua is missed. JOBS=N uses N cores. KEEP=1 adds to
# the counters of earlier runs of the same code.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/sim-lib.sh
. scripts/sim-lib.sh
seconds=${1:-600} paths=("${@:2}") work=build/sim-coverage objects=() jobs=${JOBS:-$(nproc)} status=0
if [[ ! $seconds =~ ^[1-9][0-9]*$ ]]; then
    echo 'usage: [JOBS=N] [KEEP=1] scripts/sim-coverage.sh [SECONDS [PATH...]]' >&2
    exit 2
fi
[ ${#paths[@]} -gt 0 ] || paths=(runtime/{raft,storage,region,txn} lua/{app,redis} client
    runtime/node/{kv,txn,procedure,watch,redis,buckets,hashed,eventual,assertions,backup,drop})

build_release flotilla
[ -n "${KEEP:-}" ] || rm -rf $work
mkdir -p $work/lua
echo 'coverage: compiling with counters'
for source in $(sources_in "${paths[@]}" | grep -xFf <(release_commands flotilla | sed -n "s|.* -c $PWD/||p")); do
    object=$work/${source//\//-}.o
    objects+=("$PWD/$object")
    (($(jobs -r | wc -l) < jobs)) || wait -n
    [ -e "$object" ] || compile_like "$source" "$source" "$object" -Og -fno-inline --coverage &
done
wait
compile_like sim/process/process.c sim/process/process.c $work/process.o -DFLOTILLA_COVERAGE
compile_like sim/cluster/loads/side_lua.c sim/reach/lua_lines.c $work/lua_lines.o
link_like flotilla $work/flotilla --coverage -Wl,--wrap=lua_sethook "$PWD/$work/"{process,lua_lines}.o "${objects[@]}"

# A process that ends with an assertion writes no counters.
REACH_DIR=$PWD/$work/lua SOAK_DIR=$work/soak FLOTILLA=$work/flotilla JOBS=$jobs \
    scripts/soak.sh "$(awk "BEGIN { printf \"%.5f\", $seconds / $jobs / 3600 }")" || status=1
mapfile -t scripts < <(git ls-files "${paths[@]}" | grep '^lua/.*\.lua$')
{ [ ${#objects[@]} = 0 ] || gcov --branch-probabilities --branch-counts --source-prefix "$PWD" --stdout "${objects[@]}" 2>/dev/null; } |
    luajit sim/reach/report.lua $work "${scripts[@]}"
exit $status
