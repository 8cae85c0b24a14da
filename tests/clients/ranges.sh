#!/usr/bin/env bash
# Tests ranges of keys with the command line, in every mode: prefixes, reverse scans and deletes.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
kv() { "$f" -n "$mode" kv "$@"; }
keys() { kv scan --keys-only -o raw "$@" | xargs; }
# shows KEYS OPTION...: checks a scan. In an eventual namespace a node may show the keys a moment later.
shows() {
    [ "$mode" != eventual ] || until_does has_keys "$@"
    run 0 keys "${@:2}"
    is "$1"
}
has_keys() { [ "$(keys "${@:2}")" = "$1" ]; }

cluster_run "$tmp" 3 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },"
cluster_gateway 4
for i in {1000..3499}; do echo "{\"key_text\":\"job/$i\",\"value_text\":\"v\"}"; done >"$tmp/rows"
for mode in strong hash eventual; do
    case_of "a $mode namespace with several regions"
    until_does "$f" namespace create $mode --mode $mode
    run 0 kv load "$tmp/rows"
    for key in job job0 $'\xff'; do run 0 kv put "$key" v; done
    for key in job/2000 job/3499; do until_does "$f" region split -n $mode $key; done
    until_says 'job/3499 job/3498' keys --prefix job/ --reverse --limit 2
    until_says 'job/2001 job/2000 job/1999' keys --from job/1999 --to job/2002 --reverse
    run 0 keys --hex --reverse --limit 1
    says ff
    for node in 1 4; do
        shows "job0 $(seq -f 'job/%g' 3499 -1 1000 | xargs) job" --reverse --limit 0 --prefix job -e "127.0.0.1:${cluster_ports[node]}"
    done
    run 0 kv delete --prefix job/ -o raw
    is 2500
    shows 'job job0' --prefix job
done

case_of 'a scan merges both kinds of keys, and reads no region beyond its limit'
mode=merged
until_does "$f" namespace create merged
for key in a b c q; do run 0 kv put $key v; done
for key in q z; do run 0 kv cas $key --expect 0 v; done
for key in f m q t; do until_does "$f" region split -n merged $key; done
shows 'a b c q q z'
shows 'z q q c b a' --reverse
run 0 kv scan
says 'key  value  version'
versioned_scans() {
    for node in 1 2 3; do "$f" metrics --prefix flotilla_requests_total -o raw -e "127.0.0.1:${cluster_ports[node]}"; done |
        awk '/CasScan/ { sum += $NF } END { print sum + 0 }'
}
before=$(versioned_scans)
shows 'a b' --limit 2
run 0 test "$before" -ge 5 -a $(($(versioned_scans) - before)) -le 3

case_of 'versioned keys, and mistakes'
mode='hash'
for key in a/1 a/2 b; do run 0 kv cas $key --expect 0 v; done
for key in a/raw c/1; do run 0 kv put $key v; done
run 0 kv cas c/1 --expect 0 v
shows 'a/1 a/2 a/raw b c/1 c/1' --from a --to d
shows 'c/1 c/1 b' --from a --to d --reverse --limit 3
shows 'a/raw c/1' --from a --to d --raw
run 0 jq -c . <(kv scan --prefix c/ -o json)
is '[{"key":"c/1","value":"v"},{"key":"c/1","value":"v","version":1}]'
run 3 kv delete --prefix a/
errs 'the range has versioned keys, so nothing was deleted'
run 0 kv delete --raw --prefix a/ -o raw
is 1
run 0 kv delete --raw --cas --prefix c/ -o raw
is 2
run 0 kv delete --cas --prefix a/ -o json
says '"deleted": 2'
run 1 kv delete b
errs 'the versioned key "b" is still there'
run 0 kv delete --raw b
run 0 kv scan --cas --reverse --keys-only -o json
says '"b"'
run 2 kv delete --prefix ''
run 2 kv delete
run 2 kv delete b --prefix b
run 2 kv scan --reverse --from b --to a
errs 'swap the keys'
finish
