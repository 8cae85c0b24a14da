#!/usr/bin/env bash
# A tour on five real nodes: a rule is saved and the data moves, a hot spot dissolves, a node is killed, a typo
# changes nothing, and a procedure is changed under load. Everything is in build/demo, which is created anew each time.
#
# The data is this machine's time zone database (Debian's package tzdata, in the public domain). At a terminal the tour
# ends in a shell for the running cluster; else it exits with 0.
set -uo pipefail
# shellcheck source=lib.sh
. "$(dirname "$0")/lib.sh"
need_program
cd "$(dirname "$0")/.." || exit 2
dir=$PWD/build/demo
rule=$dir/policy/rules/europe.lua
zones=/usr/share/zoneinfo/zone.tab
[ -r $zones ] || die "there is no $zones to load: install the package tzdata"
command -v luajit >/dev/null || die 'the tour needs the program luajit: install the package luajit'
command -v redis-cli >/dev/null || die 'the tour needs the program redis-cli: install the package redis-tools'
export PATH=${flotilla%/*}:$PATH

bold='' plain='' readers=''
if [ -t 1 ]; then bold=$(tput bold 2>/dev/null) plain=$(tput sgr0 2>/dev/null); fi
step() { printf '\n%s%s%s\n' "$bold" "$*" "$plain"; }
indent() { sed 's/^/    /'; }
# Prints a command, runs it, and prints its output.
show() {
    printf '  $ %s\n' "${*//$PWD\//}"
    "$@" 2>&1 | indent
}
watch() { luajit scripts/demo_watch.lua "$@" || die "the logs are in $dir"; }
with_client=(env "LD_LIBRARY_PATH=${flotilla%/bin/*}/lib" 'LUA_PATH=client/lua/?.lua;;' luajit)
stop_readers() { [ -z "$readers" ] || { kill "$readers" && wait "$readers"; } 2>/dev/null; readers=''; }
trap 'stop_readers; cluster_kill_all' EXIT
trap 'exit 130' INT TERM

rm -rf "$dir"
mkdir -p "${rule%/*}"
echo 'return {} -- restricts nothing yet' >"$rule"

step "1. Five nodes on this machine, labelled as if they were in America and Europe"
labels=('' 'area=us,zone=nyc' 'area=us,zone=sfo' 'area=eu,zone=fra' 'area=eu,zone=par' 'area=eu,zone=dub')
# The policies wait seconds here, not minutes, and split even tiny regions. They move no replicas only to even out
# their counts: that would distract from the tour. And no store counts as slow: all share one disk.
config="memory_bytes = '256MiB', storage = { segment_bytes = '16MiB' }, redis = { address = '127.0.0.1:0' },
  policy = { lua_dir = '$dir/policy', interval_ms = '1s', params = {
    pd = { cooldown_ms = 2000 }, prefer = { lasting_ms = 1000 }, load = { lasting_ms = 2000 }, slow = { sync_ms = 10000 },
    split = { min_bytes = 0 }, placement = { weigh_ops = 250 }, balance = { moves_max = 0, lead_tolerance = 1 },
  } },"
cluster_new "$dir" 3 "$config" || die "init failed"
for i in 1 2 3 4 5; do
    [ $i -le 3 ] || cluster_join "$dir" $i "$config" || die "node $i did not join"
    sed -i "s/cluster = { /&labels = '${labels[i]}', /" "$dir/$i.lua"
    cluster_start $i || die "node $i did not start"
    echo "    store $i  ${labels[i]}  127.0.0.1:${cluster_ports[i]}"
done
flotilla policy check --config "$dir/1.lua" >/dev/null || die "the nodes refuse the policy"

step "2. Real data: the time zones of the world, with their countries and coordinates"
awk -F '\t' '!/^#/ { printf "{\"key_text\":\"%s\",\"value_text\":\"%s %s %s\"}\n", $3, $1, $2, $4 }' $zones >"$dir/zones.jsonl"
show flotilla kv load "$dir/zones.jsonl" || die "the load failed"
show flotilla kv get Europe/Berlin
digest=$(flotilla kv dump | sha256sum) || die "the dump failed"
for key in Asia/ Atlantic/; do flotilla region split $key >/dev/null || die "no split at $key"; done
echo '  Split into three regions, each with three replicas:'
watch map

step "3. A rule: European keys stay in Europe, and Frankfurt serves them. Saving one file is all it takes"
saved=$EPOCHREALTIME
cat >"$rule" <<'LUA'
return {
  scope = { namespace = 'default', prefix = 'Europe/' },
  may_hold = function(store) return store.labels.area == 'eu' end,
  prefer_leader = function(store) return store.labels.zone == 'fra' and 1 or 0 end,
}
LUA
show cat "$rule"
echo "  What the cluster does, and why:"
watch rule "${saved/,/.}"
watch map
show flotilla policy rules

step "4. Morning in Asia: 2,000 reads a second, all for Asia/. One store serves them, until the cluster spreads them"
"${with_client[@]}" examples/lua/hot_spot.lua Asia/ 2000 &
readers=$!
watch load "${EPOCHREALTIME/,/.}"
stop_readers
watch map

step "5. kill -9 of Frankfurt: the others continue, and nothing is lost"
redis_port() { sed -n 's/^ready.* redis on [^:]*:\([0-9]*\).*/\1/p' "$dir/$1.ready"; }
flotilla namespace create redis --mode redis >/dev/null || die "no namespace was made"
echo "  Every node also speaks the Redis protocol. Frankfurt takes a job, and is killed; Paris hands the job out."
show redis-cli -p "$(redis_port 3)" lpush jobs send-mail
cluster_kill 3
show redis-cli -p "$(redis_port 4)" rpop jobs
show flotilla kv get Europe/Berlin || die "no read without store 3"
[ "$(flotilla kv dump | sha256sum)" = "$digest" ] || die "the data has changed"
echo "    all $(wc -l <"$dir/zones.jsonl") rows are as they were loaded. Store 3 starts again"
cluster_start 3 || die "node 3 did not start again"

step "6. A typo in the rule is refused, and the last good rule stays in force"
sed -i s/may_hold/may_hodl/ "$rule"
show flotilla policy reload && die "a broken rule was accepted"
sed -i s/may_hodl/may_hold/ "$rule"

step "7. A procedure sells tickets from one hot key. Its price is changed under load, and no call fails"
mkdir -p "$dir/shop/procedures"
cat >"$dir/shop/procedures/buy.lua" <<'LUA'
return function(tx)
  local price = 10
  tx:add('takings', price)
  return price
end
LUA
show cat "$dir/shop/procedures/buy.lua"
flotilla namespace create shop --mode txn >/dev/null || die "no namespace was made"
show flotilla app push "$dir/shop" -n shop || die "the app was not pushed"
echo "  Eight buyers call it without a pause."
seq 8 | xargs -P 8 -I BUYER "${with_client[@]}" scripts/demo_buyer.lua >"$dir/bought" &
readers=$!
until takings=$(flotilla kv get -n shop takings 2>/dev/null) && ((takings >= 20000)); do
    kill -0 $readers || die "the buyers have failed"
    sleep 0.1
done
show sed -i s/10/12/ "$dir/shop/procedures/buy.lua"
show flotilla app push "$dir/shop" -n shop || die "the change was not pushed"
wait $readers || die "a call has failed"
readers=''
awk '{ n[$1] += $2 } END { for (price in n) print "    they have bought", n[price], "tickets at", price }' "$dir/bought" | sort -k7
takings=$(flotilla kv get -n shop takings)
[ "$takings" = "$(awk '{ sum += $1 * $2 } END { print sum }' "$dir/bought")" ] || die "the takings are wrong: $takings"
echo "    the takings are $takings: exactly what the buyers have paid"

step "8. Signed statements: the history of countries, time zones and leap seconds"
flotilla assert keygen "$dir/me.key" >/dev/null || die "no key was made"
"${with_client[@]}" examples/lua/knowledge.lua "$dir/me.key" >"$dir/try.txt" || die "the statements were not stored"
head -1 "$dir/try.txt" | indent
show flotilla assert query zone:Pacific/Apia --limit 3 || die "the query failed"

cat >"$dir/start" <<SH
# Source this file (. build/demo/start): it starts the nodes of the demo, and stops them when your shell ends.
export PATH='${flotilla%/*}':\$PATH FLOTILLA_ENDPOINT=$FLOTILLA_ENDPOINT
if ! flotilla status >/dev/null 2>&1; then
    rm -f '$dir'/*.ready
    trap "kill \$(for i in 1 2 3 4 5; do
        setsid flotilla start --config '$dir'/\$i.lua >'$dir'/\$i.ready 2>>'$dir'/\$i.log & printf '%s ' \$!
    done)" EXIT
    for i in 1 2 3 4 5; do timeout 20 sh -c "until grep -q ^ready '$dir'/\$i.ready; do sleep 0.1; done"; done
fi
sed -n 's|^ready.* http on |The cluster in a browser: http://|p' '$dir/1.ready'
SH

if [ -t 0 ] && [ -t 1 ]; then
    step "9. A shell for this cluster; exit stops the nodes. Edit build/demo/policy/rules/europe.lua, or try:"
    echo "  flotilla policy rules; flotilla policy decisions; flotilla console"
    sed 1d "$dir/try.txt"
    sed -n 's|^ready.* http on |In a browser: http://|p' "$dir/1.ready"
    "${SHELL:-bash}"
fi
cluster_stop || die "a node did not stop cleanly"
step "The tour is over. The nodes are stopped, their data is in build/demo. To explore it, start them again for this shell:"
echo "  . build/demo/start"
sed 1d "$dir/try.txt"
