#!/usr/bin/env bash
# Runs every script of runtime/script/hostile in consoles of a node, while loadgen sends the node 1,000 GETs a second.
# Each script must end, every GET must be answered, and the node must stay healthy.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
loadgen=$(dirname "$flotilla")/loadgen

# The budgets of scripts are small, so that many scripts run during the load.
node_new "$tmp/node" "policy = { session_instructions = 30000000, session_deadline_ms = 1000 }," && node_start ||
    die "the node did not start"
"$flotilla" kv put before hostile >/dev/null || die "put failed"

seconds=${SECONDS_EACH:-25}
"$loadgen" --endpoint "$endpoint" --op get --rate 1000 --callers 64 --connections 4 --seconds "$seconds" \
    --value 128 --keys 10000 >"$tmp/load.txt" 2>&1 &
load=$!
sleep 1 # loadgen writes its keys first; it does not matter if that takes longer

export flotilla FLOTILLA_ENDPOINT
# run_script FILE ERROR_DIR: runs a script in a console of its own. Prints a line if the console ends with an unexpected
# exit code, or still runs after a minute.
run_script() {
    timeout 60 "$flotilla" console --eval "$(cat "$1")" >/dev/null 2>"$2/$(basename "$1").err"
    local code=$?
    # expected: a result, an error of the script, or an exceeded budget or deadline
    [ $code -le 4 ] ||
        echo "$(basename "$1") ended with $code: $(head -1 "$2/$(basename "$1").err")"
}
export -f run_script
# Runs all scripts again and again, four at a time, until the load ends or 400 runs are reached.
count=0
mkdir "$tmp/err"
while kill -0 $load 2>/dev/null; do
    find runtime/script/hostile -name '*.lua' | sort | xargs -P 4 -I{} bash -c 'run_script {} '"$tmp/err" >>"$tmp/bad.txt"
    count=$((count + $(find runtime/script/hostile -name '*.lua' | wc -l)))
    [ $count -lt 400 ] || break
done
wait $load || {
    cat "$tmp/load.txt" >&2
    die "loadgen failed"
}
cat "$tmp/load.txt"
[ ! -s "$tmp/bad.txt" ] || {
    cat "$tmp/bad.txt" >&2
    die "a script did not end as it should"
}
grep -q '^errors 0,' "$tmp/load.txt" || die "not every GET was answered"
answered=$(awk '$1 == "get" { print $2 }' "$tmp/load.txt")
[ "$answered" -ge $((seconds * 1000 * 95 / 100)) ] || die "only $answered GETs in $seconds s"
[ "$("$flotilla" kv get before -o raw)" = hostile ] || die "the node has changed"
node_stop || die "the node did not stop cleanly"
echo "hostile_live: $count runs of hostile scripts, $answered GETs, all answered"
