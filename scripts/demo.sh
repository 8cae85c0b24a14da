#!/usr/bin/env bash
# A tour: starts three nodes, loads real data, kills the leader, changes a policy so that it splits the data, and
# submits signed statements to explore. Everything is in build/demo, which is created anew each time.
#
# The data: every stanza of this machine's package database (dpkg's status file), keyed by package; and statements from
# its time zone database (Debian's package tzdata, in the public domain). At a terminal the tour ends in a shell for the
# running cluster; else it exits with 0.
set -uo pipefail
# shellcheck source=lib.sh
. "$(dirname "$0")/lib.sh"
need_program
cd "$(dirname "$0")/.."
dir=$PWD/build/demo
status=${DPKG_STATUS:-/var/lib/dpkg/status}
[ -r "$status" ] || die "there is no $status to load (set DPKG_STATUS to such a file)"

bold='' plain=''
if [ -t 1 ]; then bold=$(tput bold 2>/dev/null) plain=$(tput sgr0 2>/dev/null); fi
step() { printf '\n%s%s%s\n' "$bold" "$*" "$plain"; }
# Prints a command, runs it, and prints its output.
show() {
    printf '  $ %s\n' "${*/#$flotilla/flotilla}"
    "$@" 2>&1 | sed 's/^/    /'
    return "${PIPESTATUS[0]}"
}
clean_up() { cluster_kill_all; }
at() { echo "127.0.0.1:${cluster_ports[$1]}"; } # prints the endpoint of one node
trap clean_up EXIT
trap 'exit 130' INT TERM

rm -rf "$dir"
mkdir -p "$dir/lua"
cp -r lua/. "$dir/lua/"

step "1. Three nodes on this machine, one cluster: build/demo (logs: build/demo/1.log, 2.log, 3.log)"
cluster_new "$dir" 3 "policy = { lua_dir = '$dir/lua', interval_ms = '1s' }," || die "init failed"
for i in 1 2 3; do cluster_start "$i" || die "node $i did not start"; done
cat "$dir"/[123].ready | sed 's/^/    /'
leader=$(cluster_leader) || die "no leader was elected"
echo "    node $leader was elected; every write is on a majority of the disks before it is acknowledged"

step "2. Every stanza of $status, keyed by package"
# Turns each stanza into one JSON line for `kv load`: the key is pkg/NAME, the value is the stanza's escaped text.
awk '
    function flush() { if (name != "") { print name "\t" text } name = ""; text = "" }
    /^$/ { flush(); next }
    /^Package: / { name = "pkg/" $2 }
    { gsub(/\\/, "\\\\"); gsub(/"/, "\\\""); gsub(/\t/, "\\t"); text = text $0 "\\n" }
    END { flush() }' "$status" |
    awk -F '\t' '{ printf "{\"key_text\":\"%s\",\"value_text\":\"%s\"}\n", $1, $2 }' >"$dir/packages.jsonl"
stanzas=$(grep -c '^Package: ' "$status")
"$flotilla" kv load "$dir/packages.jsonl" || die "load failed"

step "3. Read some of it back"
show "$flotilla" kv scan --from pkg/libl --to pkg/libm --limit 5 --keys-only
"$flotilla" kv get pkg/libc6 -o raw | head -4 | sed 's/^/    /'
before=$("$flotilla" kv dump | sha256sum) || die "dump failed"
rows=$("$flotilla" kv dump | wc -l)
[ "$rows" -ge "$(sort -u <(grep '^Package: ' "$status") | wc -l)" ] || die "$rows rows of $stanzas stanzas"
echo "    $rows rows, digest ${before%% *}"

step "4. kill -9 of the leader: the others continue with all data"
cluster_kill "$leader"
echo "    node $leader is dead"
show "$flotilla" kv put tour/after "written after node $leader died" || die "no write without node $leader"
next=$(cluster_leader) || die "no other node took over"
echo "    node $next leads now"
show "$flotilla" kv delete tour/after
after=$("$flotilla" kv dump | sha256sum) || die "dump failed"
[ "$before" = "$after" ] || die "the digest differs under the new leader: ${after%% *}"
echo "    digest ${after%% *}: the same"
cluster_start "$leader" || die "node $leader did not start again"
echo "    node $leader has restarted and is catching up"

step "5. Versioned keys and timestamps"
show "$flotilla" kv cas config/leader --expect 0 anna
show "$flotilla" kv cas config/leader --expect 0 berta
show "$flotilla" tso --count 3

step "6. A policy, changed while the cluster runs: above which size does lua/split.lua split a region?"
regions() { "$flotilla" region check -o json | sed -n 's/.*"regions": *\([0-9]*\).*/\1/p'; }
show grep -n 'max_bytes = {' "$dir/lua/split.lua"
show "$flotilla" region list
sed -i 's/\(max_bytes = {.*default = \)[^,]*/\1256 * 1024/' "$dir/lua/split.lua"
show grep -n 'max_bytes = {' "$dir/lua/split.lua"
for i in 1 2 3; do show "$flotilla" policy reload -e "$(at $i)" || die "reload failed"; done
for ((i = 0; i < 300; i++)); do
    [ "$(regions)" -gt 2 ] && break
    sleep 0.1
done
[ "$(regions)" -gt 2 ] || die "the changed policy splits nothing"
show "$flotilla" region list
show "$flotilla" policy decisions --limit 3
split=$("$flotilla" kv dump | sha256sum) || die "dump failed"
[ "$before" = "$split" ] || die "the digest differs after the split: ${split%% *}"
echo "    digest ${split%% *}: still the same"

step "7. An invalid script changes nothing: the last valid one stays in use"
echo "return { api = 1, nonsense" >>"$dir/lua/split.lua"
"$flotilla" policy reload -e "$(at "$leader")" && die "a broken script was accepted"
show "$flotilla" policy list -e "$(at "$leader")"
cp lua/split.lua "$dir/lua/split.lua"

step "8. Signed statements: countries, time zones and leap seconds, from the package tzdata (public domain)"
export PATH=${flotilla%/*}:$PATH
show "$flotilla" assert keygen "$dir/me.key"
LD_LIBRARY_PATH=${flotilla%/bin/*}/lib LUA_PATH="client/lua/?.lua;;" luajit examples/lua/knowledge.lua "$dir/me.key" >"$dir/try.txt" ||
    die "the statements were not stored"
while IFS= read -r line; do
    echo "  $line"
    [[ $line == '  flotilla '* ]] || continue
    eval "$line" >"$dir/answer" || die "\"$line\" failed" # as a reader would type it
    sed 's/^/    /' "$dir/answer"
done <"$dir/try.txt"

cat >"$dir/start" <<SH
# Source this file (. build/demo/start): it starts the nodes of the demo, and stops them when your shell ends.
export PATH='${flotilla%/*}':\$PATH FLOTILLA_ENDPOINT=$FLOTILLA_ENDPOINT
if ! flotilla status >/dev/null 2>&1; then
    rm -f '$dir'/*.ready
    trap "kill \$(for i in 1 2 3; do
        setsid flotilla start --config '$dir'/\$i.lua >'$dir'/\$i.ready 2>>'$dir'/\$i.log & printf '%s ' \$!
    done)" EXIT
    for i in 1 2 3; do timeout 20 sh -c "until grep -q ^ready '$dir'/\$i.ready; do sleep 0.1; done"; done
fi
sed -n 's|^ready.* http on |The cluster in a browser: http://|p' '$dir/1.ready'
SH

if [ -t 0 ] && [ -t 1 ]; then
    step "9. A shell for this cluster. Try the commands above, or flotilla console; exit stops the nodes."
    sed -n 's|^ready.* http on |In a browser: http://|p' "$dir/1.ready"
    "${SHELL:-bash}"
fi
cluster_stop || die "a node did not stop cleanly"
step "The tour is over. The nodes are stopped, their data is in build/demo. To explore it, start them again for this shell:"
echo "  . build/demo/start"
sed 1d "$dir/try.txt"
