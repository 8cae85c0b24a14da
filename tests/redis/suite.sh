#!/usr/bin/env bash
# Runs units of Redis's own test suite against a new node, and prints the tests that do not pass. It is no part of
# `make test`, because the suite is no part of this project.
#
#   tests/redis/suite.sh [FOLDER [UNIT]...]      UNIT: such as type/hash or multi; default: all below
#   SPLITS=10 tests/redis/suite.sh ...           while a unit runs, splits the namespace at up to so many of its rows
#
# FOLDER is the source of Redis 7.0.15, which need not be built; default: redis-7.0.15 in $FLOTILLA_SHARED or ../shared.
# Needs tclsh. The output of each unit is kept in build/redis-suite. Exits with 1 if less than 97 % pass.
suite=${1:+$(realpath -m "$1")}
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
suite=${suite:-$(realpath -m "${FLOTILLA_SHARED:-../shared}/redis-7.0.15")}
if [ ! -f "$suite/tests/test_helper.tcl" ]; then
    echo "SKIP: there is no $suite/tests/test_helper.tcl; name the folder with the source of Redis 7.0.15"
    exit 77
fi
command -v tclsh >/dev/null || die 'there is no tclsh: run scripts/deps.sh test'

# Each unit with the number of its tests that Redis passes with these options.
declare -A passed_by_redis=([type/string]=72 [type/incr]=23 [type/hash]=72 [type/list]=219 [type/set]=94 [type/zset]=270
    [type/stream]=63 [type/stream-cgroups]=48 [keyspace]=42 [expire]=56 [multi]=32 [scan]=17 [pubsub]=29 [scripting]=182)
options=(--clients 1 --singledb --ignore-encoding --ignore-digest --durable --dont-clean --timeout 600
    --tags '-needs:repl -needs:debug -needs:save -needs:reset -needs:config-maxmemory -needs:config-resetstat -slow')
units=("${@:2}")
[ $# -gt 1 ] || mapfile -t units < <(printf '%s\n' "${!passed_by_redis[@]}" | sort)
for unit in "${units[@]}"; do
    [ -n "${passed_by_redis[$unit]:-}" ] || die "there is no unit \"$unit\"; there are: ${!passed_by_redis[*]}"
done

logs=$PWD/build/redis-suite${SPLITS:+/split}
mkdir -p "$logs" "$tmp/suite/tests/tmp"
cp -r "$suite/tests" "$tmp/suite" # it writes into its folder
node_new "$tmp/node" "redis = { address = '127.0.0.1:0' }, storage = { ballast_bytes = 0 }, policy = { interval_ms = 0 }," || die 'init failed'
node_start || die 'the node did not start'
port=$(sed -n 's/^ready.* redis on [^:]*:\([0-9]*\).*/\1/p' "$tmp/node/ready")
until_does "$f" namespace create redis --mode redis
until_says 0 redis-cli -p "$port" dbsize

passed=0 expected=0
for unit in "${units[@]}"; do
    log=$logs/${unit//\//-}.log
    start splits.log tests/redis/splits.py redis "${SPLITS:-0}"
    splitter=$!
    (cd "$tmp/suite" && TERM=dumb tclsh tests/test_helper.tcl --host 127.0.0.1 --port "$port" --baseport "$(free_port)" \
        "${options[@]}" --single "unit/$unit") >"$log" 2>&1
    ends $splitter TERM
    [ ! -s "$tmp/splits.log" ] || die "a split has failed: $(tail -3 "$tmp/splits.log")"
    count=$(grep -ac '^\[ok\]' "$log")
    echo "$unit: $count of ${passed_by_redis[$unit]}"
    sed '/^ *The End$/q' "$log" | grep -aE '^\[(err|exception|TIMEOUT)\]' | sed 's/ in tests\/.*//; s/^/    /' | cut -c 1-200
    kill -0 "${pid:?}" 2>/dev/null || die "the node has ended: $(tail -5 "$tmp/node/log")"
    passed=$((passed + count)) expected=$((expected + ${passed_by_redis[$unit]}))
done
echo "passed $passed of $expected; regions at the end: $("$f" region list -o json | jq length)"
((passed * 100 >= expected * 97))
