#!/usr/bin/env bash
# Damages the data files of real nodes. A cluster heals without a command; a single node keeps its other keys.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
options="storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, policy = { interval_ms = 0 },"
head -c 1200000 /dev/urandom | base64 -w 800 |
    awk '{ printf "{\"key_text\":\"k%05d\",\"value_text\":\"%s\"}\n", NR, $0 }' >"$tmp/rows"

fill() {
    until_does "$f" namespace create orders
    run 0 "$f" kv load -n orders "$tmp/rows"
    until_does "$f" kv dump -n orders
    all=$out
}
# file_of DIR KEY: prints the data file with the key's value, and the value's offset.
file_of() { grep -aboF -- "$(grep "\"$2\"" "$tmp/rows" | cut -c100-130)" /dev/null "$1"/db/*.sst | head -1 | cut -d: -f1,2; }
flip() {
    local place
    place=$(file_of "$@")
    printf '!' | dd of="${place%:*}" bs=1 seek="${place#*:}" conv=notrunc status=none || failed "no file of $1 has $2"
}
stop() {
    kill "${cluster_pids[$1]}"
    wait "${cluster_pids[$1]}"
    cluster_pids[$1]=''
}
start() { cluster_start "$1" || failed "store $1 does not start"; }
# A transfer to the leader is refused.
leads() { "$f" region transfer-leader "$region" "$1"; "$f" region show "$region" -o json | grep -q "\"leader\": *\"\\?$1\\b"; }
has_all_rows() { [[ $("$f" kv dump -n orders) == "$all" ]]; }
has_logged() { (($(grep -c "$2" "$tmp/$1.log") >= $3)); }
# is_healed STORE TIMES
is_healed() {
    until_does has_logged "$1" 'the damaged files were deleted' "$2"
    until_does leads "$1"
    until_does has_all_rows
    until_does "$f" region check
}

cluster_run "$tmp" 3 "$options"
fill
# With damage in the first region, the cluster would report nothing for a minute while a store is down.
until_does "$f" region split -n orders k -o json
region=$(sed -n 's/.*"new_region": *\([0-9]*\).*/\1/p' <<<"$out")
until_does "$f" region check
cluster_stop # which writes the rows into files

case_of 'another replica answers for a damaged leader, which heals'
flip "$tmp/1" k01000
for store in 1 2 3; do start $store; done
for _ in {1..300}; do
    has_logged 1 'a file is damaged' 1 && break
    leads 1 >/dev/null 2>&1 && run 0 "$f" kv get -n orders k01000 --timeout 60000
    sleep 0.1
done
is_healed 1 1
run 0 ls "$tmp"/1/db/abandoned-*/*.sst
run '0|1' "$f" cluster alerts
says 'Store 1 had a damaged file'
says '.sst'
for store in 1 2; do
    run 0 "$f" -e "$cluster_host:${cluster_ports[store]}" metrics --prefix flotilla_disk_recent_damages -o json
    says "\"value\": $((store == 1))"
done

case_of 'two damaged stores wait for the whole one, and say so'
cluster_stop
for store in 1 2; do
    place=$(file_of "$tmp/$store" k00500)
    if ((store == 1)); then truncate -s 100000 "${place%:*}"; else rm "${place%:*}"; fi
done
run 1 "$f" start --config "$tmp/2.lua"
errs 'keeps its files until other stores confirm'
touch "$tmp"/{1,2}/SALVAGE_NOW
start 1
start 2
until_says "store 2 has damaged replicas, of the regions $region" "$f" region check
until_says "Store 1 has damaged replicas, of the regions $region" "$f" cluster alerts
start 3
is_healed 1 2
is_healed 2 1

case_of 'stores whose engines do not open are filled again from the intact one; a third damage names a bad disk'
stop 1
stop 3
printf 'garbage!' | dd of="$(echo "$tmp"/1/db/MANIFEST-*)" bs=1 seek=20 conv=notrunc status=none
rm "$tmp/3/db/CURRENT"
start 1
start 3
is_healed 1 3
until_says 'Store 1 has a bad disk' "$f" cluster alerts
is_healed 3 1
stop 2
rm "$tmp"/2/db/MANIFEST-*
start 2
is_healed 2 2

case_of 'a store heals beside the only replica of a region, which returns with its file'
cluster_stop
sed -i 's/interval_ms = 0/interval_ms = 500/' "$tmp"/{1,2,3}.lua
for store in 1 2 3; do start $store; done
until_does "$f" namespace create cache --replicas 1 --mode txn
stores_of_cache() {
    "$f" region list -o json |
        python3 -c 'import json, sys; print(*next(r["stores"] for r in json.load(sys.stdin) if str(r["start_key"]).startswith("3:")))'
}
is_alone() { [[ $(stores_of_cache) == ? ]]; }
until_does is_alone
until_does "$f" policy pause --for 10m
until_does "$f" kv put -n cache a old
until_does is_alone
store=$(stores_of_cache)
get_a() { "$f" kv get -n cache a 2>&1; }
# lose_manifest: ruins the manifest of the stopped store, starts it, and waits until its other regions are healed.
lose_manifest() {
    manifest=$(cat "$tmp/$store/db/CURRENT")
    cp "$tmp/$store/db/$manifest" "$tmp/manifest"
    printf 'garbage!' | dd of="$tmp/$store/db/$manifest" bs=1 seek=20 conv=notrunc status=none
    rm -f "$tmp/$store/SALVAGED"
    start "$store"
    until_says "$tmp/$store/db/waiting/db" get_a
    until_does leads "$store"
    until_does has_all_rows
}
stop "$store"
start "$store"
until_does "$f" kv put -n cache b 'only in the log'
cluster_kill "$store"
lose_manifest
run 3 "$f" kv put -n cache a new
errs 'put the damaged or missing file back'
until_says 'waits for its files' "$f" cluster alerts
says "$manifest"
run '1|2|3|4' "$f" region check
run '1|2|3|4' "$f" backup create "$tmp/lacking.backup"
cluster_kill "$store"
start "$store"
until_says db/waiting get_a
cp "$tmp/manifest" "$tmp/$store/db/waiting/db/$manifest"
until_says old "$f" kv get -n cache a
until_says 'only in the log' "$f" kv get -n cache b
until_does "$f" region check

case_of 'the repair of CURRENT also works for a waiting region'
stop "$store"
: >"$tmp/$store/db/CURRENT"
start "$store"
until_says db/waiting get_a
(cd "$tmp/$store/db/waiting/db" && printf '%s\n' MANIFEST-* | tail -1 >CURRENT)
until_says old "$f" kv get -n cache a
until_does "$f" region check

case_of 'the store notices a data file that is put back with the same size'
stop "$store"
start "$store"
until_does "$f" kv put -n cache c 'after a crash, only the engine has the applied indexes'
cluster_kill "$store"
file=$(grep -la 'name.*raft_state' "$tmp/$store"/db/*.sst | tail -1)
cp "$file" "$tmp/whole"
printf 'garbage!' | dd of="$file" bs=1 seek=5 conv=notrunc status=none
rm -f "$tmp/$store/SALVAGED"
start "$store"
until_says db/waiting get_a
cp "$tmp/whole" "$tmp/$store/db/waiting/db/${file##*/}"
until_says old "$f" kv get -n cache a
until_does "$f" region check

case_of 'only the operator gives up such a region'
stop "$store"
lose_manifest
stop "$store"
cluster_start "$store" --accept-loss || failed 'the store does not start with --accept-loss'
until_errs 'no key' "$f" kv get -n cache a
until_does "$f" kv put -n cache a new
until_does ls "$tmp/$store"/db/kept-*/db/"$manifest"
cluster_stop || failed 'a store has not stopped cleanly'

case_of 'a metric shows a read error while it lasts'
node_new "$tmp/alone" "$options" || die 'init has failed'
node_start || die 'the node did not start'
fill
until_does "$f" namespace create app --mode txn
until_does "$f" kv put -n app a 1
run 0 "$f" backup create "$tmp/backup"
node_stop
node_start || die 'the node did not start'
place=$(file_of "$tmp/alone/data" k01000)
cp "${place%:*}" "$tmp/whole" && truncate -s "${place#*:}" "${place%:*}"
unreadable() { "$f" kv get -n orders k01000 --timeout 200; "$f" metrics --prefix flotilla_disk_unreadable -o json; }
until_says '"value": 1' unreadable
cp "$tmp/whole" "${place%:*}"
until_says '"value": 0' unreadable
sed 's/"k0/"t0/' "$tmp/rows" >"$tmp/more"
run 0 "$f" kv load -n app "$tmp/more"
node_stop

case_of 'a put to an unreadable row stops no other write, and is not applied later'
node_start || die 'the node did not start'
file=$(grep -la 'name.*cas' "$tmp"/alone/data/db/*.sst | xargs ls -S | head -1)
cp "$file" "$tmp/whole" && truncate -s 1000 "$file"
run '1|2|3|4' "$f" kv put -n app t01000 refused --timeout 2000
errs 'nothing was done. Put the file back'
run 0 "$f" kv put -n orders k00001 "$("$f" kv get -n orders k00001)"
run 0 "$f" namespace create other
run 0 "$f" kv put -n other a 1
run 1 grep 'store stopped' "$node_dir/log"
node_kill
cp "$tmp/whole" "$file"
node_start || die 'the node did not start'
until_does "$f" kv get -n app t01000
[[ $out != refused ]] || failed 'a refused write was applied'
run 0 "$f" namespace drop other --yes
run 0 "$f" store compact
node_stop

case_of 'a single node serves its other keys, and names the lost ones'
flip "$tmp/alone/data" k01000
node_start || die 'the damaged node did not start'
until_says 'has cost this store' bash -c "'$f' kv get -n orders k01000 2>&1"
until_does "$f" kv get -n orders k00980
run 0 "$f" kv get -n orders k01020
run 3 "$f" kv get -n orders k01000
errs 'has cost this store the keys ["k009'
run 3 "$f" kv put -n orders k01000 new
run 3 "$f" kv dump -n orders
[[ -z $out || $out = *'"dump":"begin"'* && $out != *'"dump":"end"'* ]] || failed 'a dump that has failed looks whole'
run 3 "$f" backup create "$tmp/incomplete"

case_of 'the lost keys come back from a backup, as the manual says'
until_does "$f" kv put -n app a 2 --stamp
before=$out
node_stop
node_start --accept-loss || die 'the node did not start with --accept-loss'
until_errs 'no key' "$f" kv get -n orders k01000 # the loss is accepted
until_does "$f" kv put -n app a 3
run '1|2|3|4' timeout 60 "$f" watch -n app a --mark "$before" --count 1
errs 'an accepted loss'
run 0 "$f" kv put -n app a 4 --stamp
after=$out
run 0 "$f" kv cas counter --expect 0 x -o json # no version that a lost key may have had is handed out again
run 0 test "$(grep -oP '"version": *\K\d+' <<<"$out")" -gt $((10 ** 15))
until_does "$f" restore "$tmp/backup" --namespace orders --as saved
"$f" kv dump -n saved --from k00980 --to k01020 >"$tmp/lost"
run 0 "$f" kv load -n orders "$tmp/lost"
node_kill
node_start || die 'the repaired node did not start'
until_does has_all_rows
until_does "$f" kv put -n app a 5
run 0 timeout 60 "$f" watch -n app a --mark "$after" --count 1 # the old files void no later marks
until_does "$f" region check
run 0 ls "$tmp"/alone/data/db/kept-*/*.sst
run 0 "$f" kv cas other --expect 0 x -o json
run 0 test "$(grep -oP '"version": *\K\d+' <<<"$out")" -gt $((10 ** 15))

case_of 'a cut manifest is put back as the manual says'
node_stop
node_start || die 'the node did not start'
db=$tmp/alone/data/db
manifest=$db/$(cat "$db/CURRENT")
size=$(stat -c %s "$manifest")
has_flushed() { "$f" kv load -n orders "$tmp/rows" && (($(stat -c %s "$manifest") > size)); }
until_does has_flushed
node_stop
cp "$manifest" "$tmp/manifest" && truncate -s "$size" "$manifest"
node_start 2>/dev/null
node_stop
cp "$tmp/manifest" "$manifest"
[ ! -d "$db/found" ] || (cd "$db" && cp -lf found/CURRENT found/*.sst .)
node_start || die 'the node with its manifest did not start'
until_does has_all_rows

case_of 'writes in the log survive the loss of the deduplication records'
node_stop
node_start || die 'the node did not start'
sed 's/"k0/"new0/' "$tmp/rows" >"$tmp/new"
until_does "$f" kv load -n orders "$tmp/new"
until_does "$f" kv dump -n orders
all=$out
node_kill
grep -la 'name.*sessions' "$tmp"/alone/data/db/*.sst | xargs truncate -s 100
touch "$tmp/alone/data/SALVAGE_NOW"
node_start || die 'the node without its records did not start'
until_does has_all_rows

case_of 'a cut manifest costs no file'
until_does "$f" store compact
node_stop
files=$(cd "$tmp/alone/data/db" && ls -i -- *.sst)
truncate -s 2000 "$tmp"/alone/data/db/MANIFEST-*
node_start 2>/dev/null
node_stop
while read -r inode name; do
    [ -n "$(find "$tmp/alone/data/db" -inum "$inode" -name "$name")" ] || failed "$name was deleted"
done <<<"$files"
finish
