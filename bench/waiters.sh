#!/usr/bin/env bash
# Measures what waiting costs in each client, on one node: the handovers of a lock for which 2 or 100 callers compete,
# and the CPU time of 3,000 idle watches. Python stands for libflotilla. The script fails if the node answers more than
# 10 polls for a handover, or more than one in two seconds for an idle watch.
#
# Each program takes `lock` or `watch`, the number of waiters, and the seconds. It prints the handovers in that time,
# its CPU time in seconds, and all handovers since its start.
#
#   SECONDS_EACH=5 WATCHES=3000 bench/waiters.sh [typescript|python|go]...
set -uo pipefail
cd "$(dirname "$0")/.." || exit 2
# shellcheck source=../scripts/lib.sh
. scripts/lib.sh
need_program
tmp=$(mktemp -d "${TMPDIR:-/tmp}/flotilla-bench-XXXXXX") seconds=${SECONDS_EACH:-5}
trap 'node_kill; rm -rf "$tmp"' EXIT
trap 'exit 130' INT TERM
(($# > 0)) || set -- typescript python go
node_new "$tmp" 'storage = { ballast_bytes = 0 },' || die 'init failed'
node_start || die 'the node did not start'
"$flotilla" namespace create app --mode txn >/dev/null || die 'there is no namespace'

polls() {
    sleep 1.2 # the metrics are made once a second
    curl -sS --noproxy '*' "http://$(sed 's/.*http on //' "$tmp/ready")/metrics" |
        awk '/^flotilla_requests_total.*"Watch"/ { sum += $2 } END { print sum + 0 }'
}
# measure WHAT COUNT. Two polls of each waiter open its watch and end it.
measure() {
    local result before=$answered began=$SECONDS
    result=$("${program[@]}" "$1" "$2" "$seconds") || die "$client has failed"
    local lasted=$((SECONDS - began))
    answered=$(polls)
    awk -v name="$client, $2 for a $1" -v seconds="$seconds" -v polls=$((answered - before)) \
        -v idle_polls=$(($2 * (4 + lasted) / 2)) '{
        printf "%-30s %12.0f %14.0f %12.1f %8d\n", name, $1 / seconds, $1 ? $2 * 1e6 / $1 : 0, $2 * 100 / seconds, polls
        exit polls == 0 || polls > idle_polls + 10 * $3
    }' <<<"$result" || code=1
}

answered=0 code=0
printf '%-30s %12s %14s %12s %8s\n' waiters handovers/s 'CPU us for one' '% of a core' polls
for client; do
    case $client in
    typescript)
        # shellcheck source=../tests/lib/typescript-lib.sh
        . tests/lib/typescript-lib.sh
        typescript_build
        program=(node "$typescript/build/test/programs/typescript_waiters.mjs")
        ;;
    python)
        program=(env PYTHONPATH=client/python PYTHONDONTWRITEBYTECODE=1
            FLOTILLA_LIBRARY="$(dirname "$flotilla")/../lib/libflotilla.so" /usr/bin/python3 bench/programs/python_waiters.py)
        ;;
    go)
        # shellcheck source=../tests/lib/go-lib.sh
        . tests/lib/go-lib.sh
        program=("$tmp/go_waiters")
        go build -o "$tmp/go_waiters" bench/programs/go_waiters.go || die 'the Go program does not build'
        ;;
    *) die "there is no client \"$client\": write typescript, python or go" ;;
    esac
    measure lock 2
    measure lock 100
    measure watch "${WATCHES:-3000}"
done
exit $code
