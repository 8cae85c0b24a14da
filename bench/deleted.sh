#!/usr/bin/env bash
# Measures what deleted rows add to the CPU time of reads on one node, while writes go on.
#
#   ENDED=200000 bench/deleted.sh [SCAN|HGETALL|table|txn|strong]...      default: all
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
dir=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX")
trap 'node_kill; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM
FLOTILLA_LIBRARY=$(dirname "$flotilla")/../lib/libflotilla.so
export FLOTILLA_LIBRARY PYTHONPATH=client/python PYTHONDONTWRITEBYTECODE=1

[ $# -gt 0 ] || set -- SCAN HGETALL table txn strong
for part; do
    port=$(free_port)
    node_new "$dir/$part" "redis = { address = '127.0.0.1:$port' }, storage = { ballast_bytes = 0 }," || exit 1
    # shellcheck disable=SC2119
    node_start || exit 1
    retry "$flotilla" namespace create redis --mode redis
    retry "$flotilla" app push bench/table_app -n app
    /usr/bin/python3 bench/programs/deleted_load.py "$part" "$pid" "$port" "${ENDED:-200000}" || die "$part has failed"
    node_kill
done
