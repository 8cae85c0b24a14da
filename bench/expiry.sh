#!/usr/bin/env bash
# Measures how soon keys that expire together are gone, and the latency of other requests to their namespace meanwhile.
#
#   KEYS=1000000 NODES=3 RATE=1000 bench/expiry.sh
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
bin=$(dirname "$flotilla")
[[ -x $bin/loadgen && -x $bin/expiry_bench ]] || die "$bin lacks the benchmarks: run make build-all first"
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
writer=''
clean_up() {
    [ -z "$writer" ] || kill "$writer" 2>/dev/null
    cluster_kill_all
    rm -rf "$tmp"
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# measure NAME [OPTION]: prints a row of the table. The first namespace that is created has the id 2.
measure() {
    local result ops p50 p99 p999
    result=$("$bin/loadgen" --namespace 2 --op mix --brief --keys 10000 --callers 64 --connections 4 \
        --rate "${RATE:-1000}" --warm 0 --seconds 3 "${@:2}") || die "requests have failed $1"
    read -r ops p50 p99 p999 _ <<<"$result"
    printf '%-16s %9s %9s %9s %9s\n' "$1" "$ops" "$p50" "$p99" "$p999"
}

cluster_run "$tmp" "${NODES:-3}" 'storage = { ballast_bytes = 0 },'
"$flotilla" namespace create app --mode txn >/dev/null || die 'the namespace was not created'
printf '%-16s %9s %9s %9s %9s\n' '' ops/s 'p50 ms' 'p99 ms' 'p99.9 ms'
measure before
exec 3< <(exec "$bin/expiry_bench" "$FLOTILLA_ENDPOINT" app "${KEYS:-1000000}")
writer=$!
read -r -u 3 _ || die 'the keys were not written'
until read -r -u 3 -t 0; do
    measure 'during expiry' --no-fill
done
writer=''
grep gone <&3 || die 'the keys are not gone'
