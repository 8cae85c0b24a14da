#!/usr/bin/env bash
# Measures the node's CPU time for a get over HTTP, beside one over the native protocol, and for a row of a scan over
# HTTP. Each has one caller.
#
#   TURNS=3 GETS=20000 VALUE_BYTES=128 bench/http_reads.sh
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX") gets=${GETS:-20000}
trap 'node_kill; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM
node_new "$tmp" 'storage = { ballast_bytes = 0 },' || die 'init failed'
sed -i 's/http = {/& data_api = true,/' "$tmp/node.lua"
node_start || die 'the node did not start'
port=$(sed 's/.*http on .*://' "$tmp/ready")
value=$(head -c "${VALUE_BYTES:-128}" /dev/zero | tr '\0' v)
seq -f "{\"key_text\":\"k%g\",\"value_text\":\"$value\"}" 1000 | "$flotilla" kv load - 2>/dev/null || die 'there are no keys'

cpu_ns() { awk '{ sum += $1 } END { printf "%.0f\n", sum }' /proc/"$pid"/task/*/schedstat; }
# measure COUNT COMMAND...: prints the node's CPU time in us for each of COUNT operations.
measure() {
    local before
    before=$(cpu_ns)
    "${@:2}" || die "$2 has failed"
    awk -v ns=$(($(cpu_ns) - before)) -v count="$1" 'BEGIN { printf " %12.2f", ns / 1000 / count }'
}
native() {
    LUA_PATH='client/lua/?.lua;;' FLOTILLA_LIBRARY=$(dirname "$flotilla")/../lib/libflotilla.so \
        luajit -e "local db = assert(require('flotilla').open { endpoint = '$endpoint' })
            for _ = 1, $gets do assert(db:get('k1')) end"
}

printf ' %12s' 'native get' 'HTTP get' 'row of a scan' && echo
for ((turn = 0; turn < ${TURNS:-3}; turn++)); do
    measure "$gets" native
    measure "$gets" python3 bench/programs/http_reads.py "$port" /v1/keys/k1 "$gets"
    measure $((gets * 10)) python3 bench/programs/http_reads.py "$port" '/v1/keys?limit=1000' $((gets / 100))
    echo
done
