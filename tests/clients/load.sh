#!/usr/bin/env bash
# Tests `flotilla kv load`. The command waits until a node answers. If the leader is killed while writes are unanswered,
# the command continues, and every row is written exactly once.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

case_of 'a load that begins before the nodes do'
cluster_new "$tmp" 3 'storage = { ballast_bytes = 0 },' || die 'init failed'
echo '{"key_text":"early","value_text":"1"}' >"$tmp/early"
run 4 "$f" kv load --timeout 300 "$tmp/early"
errs 'until a node answers'
"$f" kv load "$tmp/early" 2>"$tmp/early.err" &
early=$!
until_says 'until a node answers' cat "$tmp/early.err"
for i in 1 2 3; do cluster_start $i || die "node $i did not start"; done
wait $early || failed "the load ends with $?: $(cat "$tmp/early.err")"
run 0 "$f" kv get early
is 1
leader=$(cluster_leader) || die 'there is no leader'

case_of 'a table with a bad row, and the command that resumes it'
printf 'Prices\r\nItem no;Price\r\nt1;1,50 \x80\r\nt2;2;3\r\nt3;4\r\n' >"$tmp/table"
run 3 "$f" kv load "$tmp/table"
run 3 "$f" kv load --key 'item no' --value price --encoding windows-1252 "$tmp/table"
errs 'row 4 cannot be loaded: it has 3 cells'
run 0 sh -c "'$f' $(sed -n 's/.*without that row: flotilla//p' "$tmp/err")"
errs '1 rows in'
run 0 "$f" kv get t1
is '1,50 €'
run 0 "$f" kv get t3
is 4
run 2 "$f" kv load --no-header "$tmp/early"
errs 'do not apply to a dump'

case_of 'a repeated header, a key with two values and totals each stop the load, with a way on'
printf 'sku,price\nA,4.50\nsku,price\nA,1.25\nTotal,5.75\n' >"$tmp/joined"
run 3 "$f" kv load --key sku --value price "$tmp/joined"
errs 'row 3 cannot be loaded: it repeats the header'
run 3 sh -c "'$f' $(sed -n 's/.*without that row: flotilla//p' "$tmp/err")"
errs 'row 4 cannot be loaded: its key "A" has another value in row 2'
run 3 "$f" kv load --key sku --value price --skip 3 --last-wins "$tmp/joined"
errs 'row 5 cannot be loaded: it has the totals'
run 0 sh -c "'$f' $(sed -n 's/.*without that row: flotilla//p' "$tmp/err")"
run 0 "$f" kv get A
is 1.25
for key in sku Total; do run 1 "$f" kv get $key; done

case_of 'JSON Lines, and whole records'
printf '{"count":1, "id":"u1"}\n{"id":\n\n{"id":7,"a":[1.10]}\n' >"$tmp/lines"
run 3 "$f" kv load "$tmp/lines" --format dump
errs 'give --key'
for options in '--format dump' '--key id' '--key name --record'; do
    # shellcheck disable=SC2086
    run 3 "$f" kv load $options "$tmp/lines"
    errs 'correct the options'
    [[ $err != *--skip* ]] || failed "--skip does not help: $err"
done
run 3 "$f" kv load --key id --record "$tmp/lines"
errs 'line 2 cannot be loaded'
errs "kv load --skip 2 --key id --record $tmp/lines"
run 0 "$f" kv load --skip 2 --key id --record "$tmp/lines"
run 0 "$f" kv get 7
is '{"id":7,"a":[1.10]}'
run 0 "$f" kv dump --prefix u
is "{\"key\":\"dTE=\",\"value\":\"$(printf '{"count":1, "id":"u1"}' | base64)\"}"
run 2 "$f" kv load --key id --value a --record "$tmp/lines"

case_of 'versioned rows while the leader is killed'
for ((i = 0; i < 3000; i++)); do printf '{"key_text":"k%04d","value_text":"%d","version":1}\n' $i $i; done >"$tmp/rows"
mkfifo "$tmp/fifo"
"$f" kv load - <"$tmp/fifo" 2>"$tmp/load.err" &
loader=$!
exec 9>"$tmp/fifo"
head -1000 "$tmp/rows" >&9
until_says 1000 sh -c "'$f' kv dump --cas | wc -l"
kill -STOP "${cluster_pids[$leader]}" # the next rows stay unanswered until the kill
sed -n '1001,2000p' "$tmp/rows" >&9
sleep 1
cluster_kill "$leader"
sed -n '2001,3000p' "$tmp/rows" >&9
exec 9>&-
wait $loader
code=$?
checks=$((checks + 1))
[ $code = 0 ] || failed "the load ends with $code: $(cat "$tmp/load.err")"
grep -q '3000 rows in' "$tmp/load.err" || failed "not all rows: $(cat "$tmp/load.err")"
run 0 "$f" kv dump --cas
[ "$(grep -c '"version":1[,}]' "$tmp/out")" = 3000 ] || failed "$(wc -l <"$tmp/out") rows are there, not 3000 of version 1"

finish
