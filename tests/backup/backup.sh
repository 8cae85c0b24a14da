#!/usr/bin/env bash
# Backs up three real nodes with all kinds of namespaces, and restores them into a single node and into the running
# cluster. Incomplete and damaged files are refused, an interrupted backup leaves no file, and an interrupted restore
# does not count as finished. A backup that is made during writes, splits and a kill -9 is a consistent snapshot.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/chain.sh
. tests/lib/chain.sh
clean_up() { chain_stop; }
storage="storage = { ballast_bytes = 0, segment_bytes = '8MiB' },"

case_of 'a cluster with rows of all kinds'
cluster_run "$tmp" 3 "$storage"
until_does "$f" namespace create events --mode hash --buckets 8 --replicas 5
run 0 "$f" namespace alter default --replicas 7
until_does "$f" namespace create carts --mode eventual --merge union
until_does "$f" namespace create facts --mode assertion
for ((i = 0; i < 300; i++)); do printf '{"key_text":"k%03d","value_text":"value %d"}\n' $i $i; done >"$tmp/rows"
run 0 "$f" kv load "$tmp/rows"
until_does "$f" -n events kv load "$tmp/rows"
run 0 "$f" kv cas counter --expect 0 one
run 0 "$f" kv cas counter --expect 1 two
run 0 "$f" kv cas gone --expect 0 x
run 0 "$f" kv delete --cas gone
until_does "$f" -n carts kv put user:7 pears
run 0 "$f" -n carts kv put user:7 apples
run 0 "$f" assert keygen "$tmp/key"
for i in {1..6}; do until_does "$f" -n facts assert new --key "$tmp/key" "sensor:$i" temperature "2$i"; done
run 0 "$f" -n facts assert query --predicate temperature -o json
facts=$out
"$f" region split k100 >/dev/null 2>&1
# users may choose names that look like those of unfinished restores
run 0 "$f" namespace create restoring-orders
run 0 "$f" namespace create restoring-totals --mode eventual --merge max
until_does "$f" -n restoring-orders kv put k 'not being restored'

case_of 'a backup'
run 0 "$f" backup create "$tmp/all"
errs 'writes waited for'
! grep unconfirmed "$tmp/err" || failed 'three healthy stores do not confirm the backup'
run 0 "$f" backup verify "$tmp/all"
run 0 "$f" backup show "$tmp/all" -o json
says '"namespace": "events"'
says '"mode": "hash:8"'
says '"deleted": 1'
says '"namespace": "restoring-orders"'
run 0 bash -c "'$f' backup create - >'$tmp/piped'"
run 0 "$f" backup verify "$tmp/piped"
echo text >"$tmp/text"
run 2 "$f" backup create "$tmp/text"
errs 'is not a backup'
echo text >"$tmp/notes.partial"
run 2 "$f" backup create "$tmp/notes"
errs 'notes.partial exists and is not a backup'
run 0 grep -x text "$tmp/notes.partial"
head -c 100 "$tmp/all" >"$tmp/notes.partial" # like the file that a killed backup leaves behind
chmod 644 "$tmp/notes.partial"
run 0 "$f" backup create "$tmp/notes"
run 0 stat -c %a "$tmp/notes"
is 600

case_of 'what is not whole or not a backup'
head -c -50 "$tmp/all" >"$tmp/cut"
run 1 "$f" backup verify "$tmp/cut"
errs 'the backup is incomplete'
run 2 "$f" backup show "$tmp/text"
cp "$tmp/all" "$tmp/damaged"
byte=$(od -An -tu1 -j700 -N1 "$tmp/all")
printf '%b' "$(printf '\\0%o' $((byte ^ 255)))" | dd of="$tmp/damaged" bs=1 seek=700 conv=notrunc status=none
run 1 "$f" backup verify "$tmp/damaged"
errs 'damaged'
# A limit on the file size stands for a full disk.
run 3 bash -c "ulimit -f 2; trap '' XFSZ; '$f' backup create '$tmp/full'"
[ ! -e "$tmp/full" ] && [ ! -e "$tmp/full.partial" ] || failed 'a backup that did not fit has left a file'

case_of 'Ctrl-C while the reader of a backup reads nothing'
until_does "$f" namespace create noise
head -c 400000 /dev/urandom | base64 -w 1000 | awk '{ printf "{\"key_text\":\"n%d\",\"value_text\":\"%s\"}\n", NR, $0 }' >"$tmp/noise"
until_does "$f" -n noise kv load "$tmp/noise"
mkfifo "$tmp/pipe"
{ head -c 1 >"$tmp/began" && exec sleep 60; } <"$tmp/pipe" &
reader=$!
timeout --preserve-status -k 10 120 "$f" backup create - >"$tmp/pipe" 2>"$tmp/log" &
backup=$!
until_does test -s "$tmp/began" # a backup catches Ctrl-C only when it is about to write
sleep 1                         # the pipe fills up
kill -INT $backup               # timeout passes it on, and kills the backup 10 s later
run 130 wait $backup
run 0 cat "$tmp/log"
says 'there is no backup'
kill $reader

case_of 'a backup that nohup has started, and whose terminal is closed'
mkfifo "$tmp/other-pipe" # the first pipe may still have bytes of the interrupted backup
{ dd bs=1 count=1 status=none && until_does test -e "$tmp/hung-up" && cat; } <"$tmp/other-pipe" >"$tmp/nohup" &
reader=$!
(trap '' HUP && exec "$f" backup create - >"$tmp/other-pipe" 2>"$tmp/log") &
backup=$!
until_does test -s "$tmp/nohup"
kill -HUP $backup
sleep 0.5 # a backup that takes the signal would end now
touch "$tmp/hung-up"
run 0 wait $backup
wait $reader
run 0 "$f" backup verify "$tmp/nohup"

case_of 'one namespace into the running cluster'
run 1 "$f" restore "$tmp/all" --namespace events
errs 'exists'
run 0 "$f" restore "$tmp/all" --namespace events --as events-monday
until_does "$f" -n events-monday kv get k007
"$f" -n events kv dump >"$tmp/dump.events"
"$f" -n events-monday kv dump >"$tmp/dump.copy"
cmp "$tmp/dump.events" "$tmp/dump.copy" || failed 'the restored namespace differs'
run 1 "$f" restore "$tmp/all"
"$f" kv dump >"$tmp/dump.default"

case_of 'incremental backups'
run 0 "$f" kv delete k010
run 0 "$f" kv put k299 changed
run 0 "$f" kv cas gone --expect 0 back
run 0 "$f" kv cas other --expect 0 x
run 0 "$f" -n events kv delete k020
run 0 "$f" backup create "$tmp/next" --since "$tmp/all"
run 0 "$f" backup show "$tmp/next" -o json
case $out in *'"deleted": 1'*) failed 'a key that was created again counts as deleted' ;; esac
run 2 "$f" backup create "$tmp/all" --since "$tmp/next"
errs 'that this one needs'
run 2 "$f" backup create "$tmp/remote" --since "$("$f" backup show "$tmp/all" | awk '$1 == "stamp" { print $2 }')"
errs 'not its stamp'
"$f" backup create - --since - < <(cat "$tmp/all") 2>"$tmp/err" | cat >"$tmp/remote"
run 0 "$f" backup verify "$tmp/all" "$tmp/remote"
run 0 "$f" region split k200
run 0 "$f" kv delete --cas other
run 0 "$f" -n carts kv put user:8 plums
run 0 "$f" -n carts kv delete user:7
run 0 "$f" backup create "$tmp/last" --since "$tmp/next"
[ "$(stat -c %s "$tmp/last")" -lt "$(($(stat -c %s "$tmp/next") / 4))" ] || failed 'an incremental backup has more than what has changed'
run 0 "$f" backup show "$tmp/last" -o json
says '"since"'
run 0 "$f" backup verify "$tmp/next"
errs 'changed since'
run 0 "$f" backup verify "$tmp/all" "$tmp/next" "$tmp/last"
run 1 "$f" restore "$tmp/next" --namespace default --as later
errs 'name the full backup first'
run 1 "$f" restore "$tmp/all" "$tmp/last" --namespace default --as later
errs 'is not based on'
run 1 "$f" restore "$tmp/piped" "$tmp/next" --namespace default --as later
errs 'is not based on'
for name in default events carts; do
    run 0 "$f" restore "$tmp/all" "$tmp/next" "$tmp/last" --namespace $name --as $name-later
    "$f" -n $name kv dump >"$tmp/dump.live"
    until_does "$f" -n $name-later kv dump
    "$f" -n $name-later kv dump | cmp - "$tmp/dump.live" || failed "the restored namespace $name differs"
done
run 0 "$f" -n default-later kv cas other --expect 0 again -o json
run 0 test "$(grep -oP '"version": *\K\d+' <<<"$out")" -gt 2 # that of the deleted key

case_of 'a backup has its regions in key order, whichever stores lead them'
for i in 4 3 2 1; do
    run 0 "$f" kv put "zone$i" '' # too short to be compressed
    until_does "$f" region split "zone$i"
    "$f" region transfer-leader "$("$f" region find "zone$i" | grep -m1 '^id ' | tr -dc 0-9)" $((i % 2 + 1)) >/dev/null 2>&1
done
run 0 bash -c "'$f' backup create - | grep -ao 'zone[1-4]' | xargs"
is 'zone1 zone2 zone3 zone4'

case_of 'backups under writes, splits and a kill -9'
chain_start
# A client writes the numbers 1, 2, 3, ... across regions; a consistent backup has no hole in them (tests/lib/chain.sh).
# The first backup tests a split alone. The second cannot do that: after the kill it restarts, with a new snapshot.
chain_backup "$tmp/split" chain_split 13
before_split=$chain_before
split_and_kill() {
    local leader
    chain_split 15
    leader=$(cluster_leader) || die 'there is no leader'
    cluster_kill "$leader"
    cluster_start "$leader" || die 'the killed node did not start' # or the backup would wait 20 s for it
}
chain_backup "$tmp/killed" split_and_kill
chain_stop
for name in split killed; do run 0 "$f" restore "$tmp/$name" --namespace chain --as chain-$name; done
run 0 chain_check chain-split "$before_split"
run 0 chain_check chain-killed "$chain_before"
run 0 cluster_stop

case_of 'everything into an empty node'
node_new "$tmp/one" "$storage policy = { lua_dir = '$PWD/lua' }," || die 'init failed'
node_start || die 'the node did not start'
run 1 "$f" restore "$tmp/cut"
errs 'the backup is incomplete'
run 0 "$f" namespace list
case $out in *restoring-*) failed 'a file that is not whole was restored in part' ;; esac
run 1 bash -c "cat '$tmp/cut' | '$f' restore -"
errs 'run it again'
run '3|4' "$f" kv scan --timeout 500
errs 'is being restored'
run 0 "$f" namespace list
says 'restoring-events'
unfinished=$(grep -o 'restoring-events-[0-9a-f]*' <<<"$out" | head -1)
run 0 "$f" namespace alter "$unfinished" --replicas 0 # as if the restore had not set this number yet
run 1 "$f" restore "$tmp/piped"
errs 'another backup'
errs "$unfinished"
run 3 "$f" backup create "$tmp/none"
errs "lacks \"$unfinished\""
run 0 "$f" restore "$tmp/all"
"$f" kv dump | cmp - "$tmp/dump.default" || failed 'the restored keys differ'
"$f" -n events kv dump | cmp - "$tmp/dump.events" || failed 'the restored hash namespace differs'
until_does "$f" -n facts assert query --predicate temperature -o json
is "$facts" # with their ids, signatures and stamps
run 0 "$f" -n facts assert query sensor:4 -o raw
says $'temperature\t24'
run 0 "$f" -n facts assert new --key "$tmp/key" sensor:4 temperature 24 -o raw
says true # a duplicate
run 1 "$f" kv cas counter --expect 1 three
run 0 "$f" kv cas counter --expect 2 three
run 0 "$f" kv cas gone --expect 0 again -o json
run 0 test "$(grep -oP '"version": *\K\d+' <<<"$out")" -gt 2
run 0 "$f" -n carts kv put user:7 plums
run 0 "$f" -n carts kv get user:7
is 'apples,pears,plums'
run 0 "$f" namespace list -o json
case $out in *'"restoring":'* | *restoring-events*) failed 'a namespace has kept its unfinished name' ;; esac
says '"name":"restoring-orders"'
says '"name":"default","mode":"strong","replicas":7'
says '"name":"events","mode":"hash:8","replicas":5'
says '"name":"carts","mode":"eventual+merge","replicas":3'
run 1 "$f" restore "$tmp/all"

case_of 'the scripts of a node'
run 0 "$f" backup create "$tmp/own"
run 0 "$f" restore "$tmp/own" --scripts "$tmp/scripts"
diff -r --exclude types --exclude .luarc.json --exclude README.md lua "$tmp/scripts" || failed 'the scripts differ'
run 2 "$f" restore "$tmp/own" --scripts "$tmp/scripts"
errs 'File exists'
run 1 "$f" restore "$tmp/all" --scripts "$tmp/none"
errs 'has no scripts'
node_kill

case_of 'a lua_dir whose scripts are of an earlier version'
cp -r lua "$tmp/lua"
sed -i "s/'user.export'/'user.other'/; s/'recover.inspect'/'recover.other'/" "$tmp"/lua/admin/{user,recover}.lua
sed -i "s/name = 'policy.export'/name = 'policy.other'/" "$tmp/lua/admin/policy.lua"
node_new "$tmp/two" "$storage policy = { lua_dir = '$tmp/lua' }," && node_start || die 'the node did not start'
run 1 "$f" backup create "$tmp/own"
errs own.incomplete
errs "has no users: there is no verb 'user.export'"
run 3 "$f" recover --lost 2
errs 'lua_dir has outdated scripts: delete its admin.lua'

case_of 'users cannot be read for a moment'
cp lua/admin/policy.lua "$tmp/lua/admin/policy.lua"
sed "s/name = 'user.export',/& run = function() error('UNAVAILABLE: soon', 0) end,/" lua/admin/user.lua >"$tmp/lua/admin/user.lua"
until_says soon bash -c "'$f' admin user.export 2>&1"
{ sleep 2 && cp lua/admin/user.lua "$tmp/lua/admin/user.lua"; } &
run 0 "$f" backup create "$tmp/own"
case $err in *'has no users'*) failed 'an error that has passed has left the users out of the backup' ;; esac
node_kill

case_of 'a backup that lacks its users and policy is not restored unasked'
node_new "$tmp/picky" "$storage" && node_start || die 'the node did not start'
until_errs --without-users "$f" restore "$tmp/own.incomplete" && errs 'lacks its policy' && errs --ignore-rules

case_of 'a shard function that fails for the key with which a restore marks a namespace'
echo "return function(key) if not key:find('^flotilla:') then return key end end" >"$tmp/picky.lua"
until_does "$f" namespace create accounts --mode hash --shard-by "$tmp/picky.lua"
until_does "$f" -n accounts kv put alice 5
run 0 "$f" backup create "$tmp/accounts"
node_kill
node_new "$tmp/picky-again" "$storage" && node_start || die 'the node did not start'
run 1 bash -c "head -c -50 '$tmp/accounts' | '$f' restore -"
run 0 "$f" restore "$tmp/accounts"
run 0 "$f" restore "$tmp/accounts" --namespace accounts --as copy
for name in accounts copy; do until_says 5 "$f" -n $name kv get alice; done
node_kill

case_of 'keys that were deleted before the restore'
node_new "$tmp/three" "$storage" && node_start || die 'the node did not start'
for i in 1 2 3; do # so the deleted key has a higher version than in the backup
    run 0 "$f" kv cas counter --expect 0 x
    run 0 "$f" kv delete --cas counter
done
# Like an unfinished restore of an older flotilla: the namespace has the temporary name, but `restoring` is not set.
run 0 "$f" namespace create "$unfinished" --mode hash --buckets 8
begun=$(date +%s%3N)
run 0 "$f" restore "$tmp/all" --namespace events
# Another restore may have created the namespace a moment ago, and not have marked it yet. So `restore` waits 2 s.
[ $(($(date +%s%3N) - begun)) -ge 2000 ] || failed 'the restore has not waited for the end of an earlier one'
until_does "$f" -n events kv get k007
# The length of the first block. A block has a header of 36 bytes, with the length of its content at offset 24.
head=$((36 + $(od -An -tu8 -j24 -N8 "$tmp/all")))
mkfifo "$tmp/go" # the next restore waits after its first block until something is written here
{ head -c $head "$tmp/all" && read -r <"$tmp/go" && tail -c +$((head + 1)) "$tmp/all"; } |
    "$f" restore - --namespace default 2>"$tmp/late" &
late=$!
until_does "$f" kv get 'flotilla: this namespace is being restored'
# A second restore takes over from the waiting one. When the first continues, it must fail and overwrite nothing.
run 1 "$f" restore "$tmp/all" --namespace default
errs '1 versioned keys of "default" were deleted in this cluster'
run 0 "$f" kv put k008 later
echo >"$tmp/go"
! wait $late || failed 'a restore has gone on after another one had taken over and ended'
run 0 "$f" kv get k008
is later
run 0 "$f" kv get k007 # the other keys have the values of the backup
run 0 "$f" backup create "$tmp/after"
node_kill
node_new "$tmp/four" "$storage" && node_start || die 'the node did not start'
run 0 "$f" kv cas counter --expect 0 x
run 0 "$f" kv delete --cas counter # now the deleted key has the same version as in the backup
run 1 "$f" restore "$tmp/all" --namespace default
errs '1 versioned keys of "default" were deleted in this cluster'

case_of 'rows of an interrupted restore that arrive when the repeated one has ended'
# The first restore goes through a gateway, which is paused before it receives the last rows. Then a second restore, not
# through the gateway, runs to its end, and new values are written. Only then does the gateway pass on the last rows.
# They must not overwrite the new values.
run 0 "$f" namespace create bulk
for ((i = 0; i < 10000; i++)); do printf '{"key_text":"b%05d","value_text":"%0250d"}\n' $i $i; done >"$tmp/bulk.rows"
until_does "$f" -n bulk kv load "$tmp/bulk.rows"
run 0 "$f" backup create "$tmp/bulk"
sed 's/"value_text":"[0-9]*"/"value_text":"new"/' "$tmp/bulk.rows" >"$tmp/new.rows"
cluster_gateway 9
until_does "$f" -e "127.0.0.1:${cluster_ports[9]}" kv scan
# Set `begin` to the end of the first blocks, which have more rows than one request of a restore. A block has a header
# of 36 bytes, with the uncompressed size of its content at offset 20, and the stored size at offset 24.
begin=0 size=0
while [ $size -lt 750000 ]; do
    content=$(od -An -tu4 -j$((begin + 20)) -N4 "$tmp/bulk") || die 'the backup has too few rows'
    size=$((size + content))
    begin=$((begin + 36 + $(od -An -tu8 -j$((begin + 24)) -N8 "$tmp/bulk")))
done
{ head -c $begin "$tmp/bulk" && read -r <"$tmp/go" && tail -c +$((begin + 1)) "$tmp/bulk"; } |
    "$f" -e "127.0.0.1:${cluster_ports[9]}" restore - --namespace bulk --as copy 2>"$tmp/late" &
late=$!
until_says 'restoring-copy' "$f" namespace list
unfinished=$(grep -o 'restoring-copy-[0-9a-f]*' <<<"$out" | head -1)
until_says b0 "$f" -n "$unfinished" kv scan
kill -STOP "${cluster_pids[9]}"
echo >"$tmp/go"
run 0 "$f" restore "$tmp/bulk" --namespace bulk --as copy
until_does "$f" -n copy kv load "$tmp/new.rows"
kill -CONT "${cluster_pids[9]}"
! wait $late || failed 'a restore has gone on after another one had taken over and ended'
"$f" -n copy kv dump >"$tmp/dump.copy"
# bmV3 is "new" in base64
[ "$(grep -c '"value":"bmV3"' "$tmp/dump.copy")" = 10000 ] || failed 'late rows have replaced newer values'
[ "$(grep -c . "$tmp/dump.copy")" = 10000 ] || failed 'the restored namespace has other rows'
cluster_kill 9

case_of 'a restore that was given up, and whose keys were deleted, is run again'
run 0 "$f" namespace create visits --mode eventual
until_does "$f" -n visits kv load "$tmp/bulk.rows"
run 0 "$f" backup create "$tmp/visits"
run 1 bash -c "head -c -50 '$tmp/visits' | '$f' restore - --namespace visits --as again"
unfinished=$("$f" namespace list | grep -o 'restoring-again-[0-9a-f]*')
until_does "$f" -n "$unfinished" kv get b00000
run 0 "$f" -n "$unfinished" kv delete b00000
is_deleted() { ! "$f" -n "$unfinished" kv get b00000; }
until_does is_deleted
# The delete is eventual, so it may not have reached its region yet. A backup makes the node pass it on.
run 0 "$f" backup create "$tmp/after"
# The deleted key cannot be restored in this namespace. So this attempt fails, and the next one fills a new namespace.
run 1 "$f" restore "$tmp/visits" --namespace visits --as again
errs "1 keys were deleted in \"$unfinished\""
run 0 "$f" restore "$tmp/visits" --namespace visits --as again
until_says 000 "$f" -n again kv get b00000

case_of 'Ctrl-C when a restore has written all rows'
run 0 "$f" namespace create empty
run 0 "$f" backup create "$tmp/empty"
head=$((36 + $(od -An -tu8 -j24 -N8 "$tmp/empty"))) # the length of the first block
{ head -c $head "$tmp/empty" && read -r <"$tmp/go" && tail -c +$((head + 1)) "$tmp/empty"; } |
    "$f" restore - --namespace empty --as other 2>"$tmp/late" &
late=$!
until_says 'restoring-other' "$f" namespace list
unfinished=$(grep -o 'restoring-other-[0-9a-f]*' <<<"$out" | head -1)
until_does "$f" -n "$unfinished" kv get 'flotilla: this namespace is being restored'
sleep 1 # the restore checks this key at most once a second: wait until its next check is due
kill -STOP "$pid"
echo >"$tmp/go"
sleep 1
kill -INT $late
sleep 0.5
kill -CONT "$pid"
run 130 wait $late
run 0 "$f" restore "$tmp/empty" --namespace empty --as other # the interrupted restore has not taken the name "other"

case_of 'Ctrl-C while the node of a restore hangs'
head=$((36 + $(od -An -tu8 -j24 -N8 "$tmp/bulk"))) # the length of the first block
mark=''
# Each attempt to restore writes its own value, the mark, to the key below. Succeeds and prints it if it is not $mark.
has_new_mark() {
    local name now
    name=$("$f" namespace list | grep -o 'restoring-third-[0-9a-f]*') &&
        now=$("$f" -n "$name" kv get 'flotilla: this namespace is being restored') &&
        [ "$now" != "$mark" ] && echo "$now"
}
# The node hangs while the first attempt writes rows, and while the second one takes over from it.
for attempt in 1 2; do
    { head -c $head "$tmp/bulk" && read -r <"$tmp/go" && tail -c +$((head + 1)) "$tmp/bulk"; } |
        "$f" restore - --namespace bulk --as third 2>"$tmp/late" &
    late=$!
    until_does has_new_mark
    mark=$(has_new_mark)
    kill -STOP "$pid"
    echo >"$tmp/go"
    sleep 0.5
    begun=$SECONDS
    kill -INT $late
    run 130 wait $late
    # The restore must end without waiting for its requests to time out, which takes 10 s or more.
    [ $((SECONDS - begun)) -lt 8 ] || failed "attempt $attempt has ended $((SECONDS - begun)) s after Ctrl-C"
    kill -CONT "$pid"
done
run 0 "$f" restore "$tmp/bulk" --namespace bulk --as third
until_does "$f" -n third kv dump
[ "$(wc -l <<<"$out")" = 10000 ] || failed 'the repeated restore lacks rows'

case_of 'Ctrl-C before the node has answered'
kill -STOP "$pid"
run 130 timeout --preserve-status -s INT -k 10 1 "$f" backup create "$tmp/early"
kill -CONT "$pid"
[ ! -e "$tmp/early.partial" ] || failed 'an incomplete file is left'
finish
