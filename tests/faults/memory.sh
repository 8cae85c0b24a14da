#!/usr/bin/env bash
# Gives a node every heavy load at once (memory_load.py), while two more stores join and get their copies. Each must
# stay within its memory_bytes and the margin of docs/reference/memory.md.
#
#   tests/faults/memory.sh [MIB]...    default: 256 1024
# shellcheck source=../setup.sh disable=SC2154
. "$(dirname "$0")/../setup.sh"
margin_mib=100 load=''
clean_up() { [ -z "$load" ] || kill "$load" 2>/dev/null; }

# confined MIB COMMAND...: becomes the command, in a cgroup with this limit.
confined() { exec systemd-run --user --scope --quiet -p "MemoryMax=${1}M" -p MemorySwapMax=0 "${@:2}"; }
confined_node() { confined $((mib + margin_mib)) "$f" "$@"; }
# shellcheck disable=SC2016
if (confined 64 sh -c 'grep -qx 67108864 "/sys/fs/cgroup$(sed -n s/^0:://p /proc/self/cgroup)/memory.max"') 2>/dev/null; then
    launcher=confined_node
else
    launcher=$f
    echo 'NOTE: systemd gives this user no cgroup with a memory limit, so only the peak of resident memory is checked'
fi
start() { FLOTILLA_HTTP_DATA_API=true flotilla=$launcher cluster_start "$1" || die "node $1 did not start"; }

mkdir -p "$tmp/app/procedures"
cat >"$tmp/app/procedures/hold.lua" <<'LUA'
-- Holds so many pages of 60 KB while it uses the keys.
return function(tx, count, ...)
  local pages, page = {}, ('x'):rep(60000)
  tx:get((...))
  for i = 1, count do pages[i] = page .. i end
  for _, key in ipairs { ... } do tx:put(key, tostring(#pages)) end
  return #pages
end
LUA

(($# > 0)) || set -- 256 1024
for mib; do
    case_of "$mib MiB"
    # As many threads as on the largest machine.
    config="memory_bytes = '${mib}MiB', storage = { ballast_bytes = 0, segment_bytes = '16MiB' },
      redis = { address = '127.0.0.1:0', timeout_ms = '100s' },
      procedures = { threads = 8, instructions = 20000000 },"
    cluster_new "$tmp/$mib" 1 "$config" || die 'init failed'
    start 1
    until_does "$f" namespace create redis --mode redis
    run 0 "$f" namespace create pages --mode txn
    for i in {1..16}; do
        until_does "$f" app push "$tmp/app" -n "app$i"
    done
    until_does "$f" kv put -n pages 0 value
    until_does "$f" region split m -n app1
    PYTHONPATH=tests/redis python3 -B tests/faults/memory_load.py "$f" "$tmp/$mib" "$mib" &
    load=$!
    while [ ! -e "$tmp/$mib/loaded" ] && kill -0 "$load" 2>/dev/null; do sleep 0.2; done
    for i in 2 3; do
        cluster_join "$tmp/$mib" $i "$config" || die 'init failed'
        start $i
    done
    until_does grep -q 'sending a snapshot' "$tmp/$mib/1.log"
    touch "$tmp/$mib/joined"
    wait "$load" || failed 'the load has failed'
    load=''
    for i in 1 2 3; do
        peak=$(awk '/VmHWM/ { print int($2 / 1024) }' "/proc/${cluster_pids[i]}/status")
        echo "node $i with $mib MiB has taken ${peak:-?} MiB"
        run 0 test "$peak" -le $((mib + margin_mib))
    done
    cluster_kill_all
    rm -rf "${tmp:?}/$mib"
done
finish
