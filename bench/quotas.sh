#!/usr/bin/env bash
# Measures how well quotas hold on three stores, by every protocol, in under three minutes. bench/README.md has the method.
#
#   bench/quotas.sh [rates] [weights]      default: both
#
# SECONDS_EACH (10): the time of each figure. RATE (300): the quota, in operations per second. FLOTILLA: another program,
# with libflotilla in ../lib. LOADGEN: another load generator. CALLERS (256): its callers in each namespace.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=clusters.sh
. bench/clusters.sh
need_program
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'cluster_kill_all; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM
export FLOTILLA_LIBRARY=${FLOTILLA_LIBRARY:-$(dirname "$flotilla")/../lib/libflotilla.so}
export LOADGEN=${LOADGEN:-$project_root/build/release/bin/loadgen}
export FLOTILLA=$flotilla PYTHONPATH=$PWD/client/python PYTHONDONTWRITEBYTECODE=1 RATE=${RATE:-300}
[ $# -gt 0 ] || set -- rates weights
for part; do [[ $part = @(rates|weights) ]] || die "unknown part \"$part\": there are rates and weights"; done

cluster_new "$dir/cluster" 3 "storage = { ballast_bytes = 0 },
  redis = { address = '127.0.0.1:0', databases = { 'rate-redis', 'one-redis', 'four-redis' } }," || die 'init failed'
sed -i 's/http = {/& data_api = true,/' "$dir"/cluster/?.lua
for i in 1 2 3; do cluster_start $i || die "store $i did not start"; done
retry "$flotilla" policy pause --reason 'the benchmark places the leaders'

# create NAMESPACE LEADER LEADER LEADER: the keys a, b and c each begin a region, which that store leads.
create() {
    if [[ $1 = *-redis ]]; then
        retry "$flotilla" namespace create "$1" --mode redis
    elif [[ $1 = *-keys ]]; then
        retry "$flotilla" namespace create "$1"
    else
        retry "$flotilla" app push bench/tenant_app -n "$1"
    fi
    split_for "$2" "$1" a
    split_for "$3" "$1" b
    split_for "$4" "$1" c
}
if [[ $* = *rates* ]]; then
    for name in rate-native rate-redis rate-http; do create $name 1 2 3; done
fi
if [[ $* = *weights* ]]; then
    [ -x "$LOADGEN" ] || die "there is no $LOADGEN: run make build-all first"
    for name in {one,four}-{app,redis,keys}; do create "$name" 1 1 1; done
fi

mkdir -p "$dir/policy/quotas"
cat >"$dir/policy/quotas/bench.lua" <<LUA
return {
  { namespace = 'rate-*', ops_per_s = $RATE },
  { namespace = 'one-*', weight = 1 },
  { namespace = 'four-*', weight = 4 },
}
LUA
retry "$flotilla" policy push "$dir/policy" --yes
python3 bench/programs/quotas.py "$dir/cluster" "$@" || die 'the measurement has failed'
