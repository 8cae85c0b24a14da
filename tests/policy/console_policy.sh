#!/usr/bin/env bash
# Explores a policy in the console of a node that is not the PD leader: the view, why, try, and who may use them.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

small="storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, policy = { params = { placement = { free_min = 0 } } },"
cluster_new "$tmp" 3 "$small" || die 'init failed'
for i in 1 2 3; do
    sed -i "s/cluster = {/cluster = { labels = 'zone=z$i',/" "$tmp/$i.lua"
    cluster_start $i || die "node $i did not start"
done
leader=$(cluster_leader) || die 'there is no leader'
other=$((leader % 3 + 1))
console() { "$f" console --socket "$tmp/$other/console.sock" "$@"; }
until_does "$f" kv put eu/anna 1
until_does "$f" kv put us/bob 2
until_does "$f" region split us/
until_says 3 console --eval 'local n = 0 for s in view:stores() do n = n + (s.state == "up" and 1 or 0) end return n'

case_of 'a scan with a prefix'
run 0 console --eval "kv.scan{ prefix = 'eu/' }"
says eu/anna
[[ $out != *us/bob* && -z $err ]] || failed "the scan prints $out $err"
run 1 console --eval "#kv.scan{ namspace = 'other' }"
errs 'has no field "namspace"'

case_of 'the view'
run 0 console --eval view
says region_count
run 0 console --eval 'view:store(2).labels.zone, view.namespaces.default.id, view:store(9)'
is $'z2\n1\nnil'
until_says true console --eval "local r = view:region(admin.region.find('us/bob').id)
  return r.from_key == 'us/' and r.end_key == keys.INF and #r.peers == 3 and view:counts{}[r.leader].leaders > 0"
run 0 console --eval 'view:regions{ sampled = true, on = 1 }' -o json
says '"start_key": "1:us/"'
run 0 console --eval 'view:regions{ hot = 1e9 }()'
is nil
run 1 console --eval 'view:regions{ hott = 1 }'
errs 'there is no filter "hott"'
run 1 console --eval 'view:store(1).zone'
errs 'a store has no field "zone", only: id, address'

case_of 'try changes nothing'
rule="{ name = 'eu', scope = { prefix = 'eu/' }, may_lead = function(s) return s.labels.zone == zone end }"
history=$("$f" policy history -o json)
run 0 console --eval "zone = 'z$other' try $rule"
says 'Comes to rest after'
says 'leader transfer'
errs "local zone = 'z$other'"
[[ $err != *warning* ]] || failed "try reports $err"
run 0 console --eval "try { scope = { prefix = 'eu/' }, voters = 3 }" -o json
says '"at_rest": true'
printf '%s\n' 'function allowed(s) return s.id ~= banned end' 'r = { may_hold = allowed }' 'banned = 9' 'try(r)' 'banned = 3' 'try(r)' >"$tmp/in"
console <"$tmp/in" >"$tmp/tries" 2>&1 && failed 'a rule that cannot be met exits with 0'
[[ $(<"$tmp/tries") == *'banned = 9'*'would move'*'banned = 3'*problem:* ]] || failed "two tries print $(<"$tmp/tries")"
run 1 console --eval 'try { voters = 5 }'
says 'problem:'
run 1 console --eval 'try { votres = 3 }'
errs votres
run 1 console --eval 'try { may_hold = function(s) return s.lables.zone end }'
[[ $out$err == *rules/tried.lua:2* ]] || failed "the error of a hook has no line: $out $err"
run 0 "$f" policy history -o json
is "$history"
run 0 console --eval '#admin.policy.rules()'
is 0

case_of 'the file that try shows can be pushed, and why names it'
mkdir -p "$tmp/policy/rules"
console --eval "zone = 'z$other' try $rule" 2>"$tmp/policy/rules/eu.lua" >/dev/null
run 0 "$f" policy push "$tmp/policy" --yes
until_says 'rule eu' console --eval "why 'eu/anna'"
says 'The key is in region'
run 0 console --eval "zone = 'z$leader' try $rule"
errs 'instead of the file in force'
run 1 console --eval 'why eu/anna'
errs "why 'eu/anna'"
cluster_kill_all

case_of 'the view has samples of keys, so it needs the permission of a capture'
"$f" cert authority "$tmp/ca" >/dev/null
"$f" cert node "$tmp/ca" "$tmp/store" >/dev/null
for user in anna bob; do "$f" cert user "$tmp/ca" "$tmp/$user" >/dev/null; done
node_new "$tmp/tls" "$small tls = { cert_file = '$tmp/store/node.crt', key_file = '$tmp/store/node.key', ca_file = '$tmp/store/ca.crt' }," ||
    die 'init failed'
# shellcheck disable=SC2119 # it needs no arguments
node_start || die 'the node did not start'
until_does "$f" --certs "$tmp/anna" kv put k v
for user in anna bob; do run 0 "$f" --certs "$tmp/anna" user create $user; done
run 0 "$f" --certs "$tmp/anna" user grant bob operate
until_does "$f" --certs "$tmp/bob" console --eval "why 'k'"
run 1 "$f" --certs "$tmp/bob" console --eval 'view:regions()'
errs PERMISSION_DENIED
run 3 "$f" --certs "$tmp/bob" console --eval 'try { voters = 1 }'
errs PERMISSION_DENIED
run 0 "$f" --certs "$tmp/anna" user grant bob policy
until_says samples "$f" --certs "$tmp/bob" console --eval 'view:region(1)'
run 0 "$f" --certs "$tmp/bob" console --eval 'try { voters = 1 }'

finish
