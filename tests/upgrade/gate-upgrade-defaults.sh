#!/usr/bin/env bash
# Tests the rolling upgrade from release 0.7, whose defaults were others. Four stores have TLS, users and hard rules:
#   - They get the new program one by one, and one goes back for a while. Each then becomes the PD leader. Clients see
#     no error and no long pause, and a revoked certificate stays revoked.
#   - Existing namespaces never wait, not even one that cannot leave the stores that a rule forbids.
#   - An app without settings keeps its keys, also after a push. Both releases apply the settings of a new app.
#   - Upgraded nodes refuse loopback without credentials. In the end a new tenant's first write avoids the forbidden store.
#
#   tests/upgrade/gate-upgrade-defaults.sh [RELEASED_PROGRAM]     default: builds release 0.7 from the project's history, once
#
# PAUSE_MAX_MS (1000): the longest time that a request of the client may take.
released=${1:-}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"
[ -n "$released" ] || build_released 0.7
flotilla=$released
app=$gate_dir/app policy=$gate_dir/policy long_id=4000123412341231

must() { "$@" >"$gate_dir/said" 2>&1 || die "$*: $(cat "$gate_dir/said")"; }
# refused TEXT COMMAND...: the command must fail, and say TEXT.
refused() {
    "${@:2}" >"$gate_dir/said" 2>&1 && die "${*:2} is not refused"
    grep -q -- "$1" "$gate_dir/said" || die "${*:2} does not say \"$1\": $(cat "$gate_dir/said")"
}
# prints TEXT COMMAND...
prints() {
    must "${@:2}"
    [ "$(cat "$gate_dir/said")" = "$1" ] || die "${*:2} prints this instead of \"$1\": $(cat "$gate_dir/said")"
}
at() { "$flotilla" -e "127.0.0.1:${cluster_ports[$1]}" "${@:2}"; }
anonymous() { FLOTILLA_CERTS='' at "$@"; }
leads() { "$flotilla" region transfer-leader "$2" "$1"; "$flotilla" region show "$2" -o json | jq -e ".leader == $1"; }
region_of() { "$flotilla" region find -n "$1" account/ -o json | jq -e .id; }
# is_on_store_4 NAMESPACE
is_on_store_4() { "$flotilla" region list -o json | jq -e --argjson id "$(region_of "$1")" '.[] | select(.id == $id).stores | index(4)'; }
has_left_store_4() { [ "$(is_on_store_4 "$1")" = null ]; }
has_on_disk() { grep -rqsaF "$2" "$gate_dir/$1"; }

# Store 4 has a replica of everything but the tenants, so each new namespace begins there.
cluster_new "$gate_dir" 4 "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
  policy = { interval_ms = 500, params = { repair = { replicas = 4 } } }," || die 'init failed'
must "$flotilla" cert authority "$gate_dir/tls"
for i in 1 2 3 4; do
    cp -r "$gate_dir/tls" "$gate_dir/$i/"
    cluster_start $i || die "node $i did not start"
done
export FLOTILLA_CERTS=$gate_dir/anna
for name in anna eve; do
    must "$flotilla" cert user "$gate_dir/tls" "$gate_dir/$name"
    gate_until "$name is a user" "$flotilla" user create $name
done
must "$flotilla" user grant eve read -n default
must "$flotilla" cert revoke eve
gate_until 'all regions are healthy' gate_is_healthy

mkdir -p "$app/procedures" "$policy/rules"
echo "return function(tx, id, name) tx:put('account/' .. id, name) end" >"$app/procedures/open.lua"
echo "return function(tx, id) return tx:get('account/' .. id) end" >"$app/procedures/owner.lua"
must "$flotilla" app push "$app" -n bank
for id in 7 $long_id; do gate_until 'an account is opened' "$flotilla" call -n bank --json open "$id" '"ada"'; done
old_keys=$'account/4.0001234123412e+15\naccount/7'

for name in tenant-old vault; do must "$flotilla" namespace create $name; done
echo "return { scope = { namespace = 'tenant-*' }, voters = 3, may_hold = function(store) return store.id ~= 4 end }" \
    >"$policy/rules/tenants.lua"
echo "return { scope = { namespace = 'vault' }, may_hold = function(store) return store.id == 9 end }" >"$policy/rules/vault.lua"
must "$flotilla" policy push "$policy" --no-preview --yes
gate_until 'the tenant has left store 4' has_left_store_4 tenant-old
must anonymous 1 kv put open 'to all'

# check NODE: with the program that the node runs.
check() {
    local name
    gate_until "store $1 is the PD leader" leads "$1" 1
    for name in vault bank; do gate_until "store $1 leads $name" leads "$1" "$(region_of $name)"; done
    for name in tenant-old vault; do must at "$1" -n $name kv put k "secret-of-$name"; done
    refused revoked at "$1" --certs "$gate_dir/eve" kv get open
    prints "$old_keys" at "$1" -n bank kv scan --prefix account/ --keys-only -o raw
    prints ada at "$1" -n bank call --json owner $long_id -o raw
    must at "$1" -n bank call --json open 7 '"ada"'
    [ "$flotilla" = "$current" ] || return 0
    refused 'exact_numbers' at "$1" -n bank call --json open $((long_id + 1)) '"bob"'
    refused '--certs' anonymous "$1" kv get open
    must anonymous "$1" status
    prints '' at "$1" namespace waiting -o raw
}
# check_new_app NODE: this store runs the call.
check_new_app() {
    gate_until "store $1 leads the new app" leads "$1" "$(region_of shop)"
    gate_until 'the new app is called' at "$1" -n shop call --json open $((long_id + $1)) '"bob"'
    prints bob at "$1" -n shop kv get account/$((long_id + $1))
}
# step PROGRAM NODE NAME
step() {
    replace "$@"
    check "$2"
}

step "$current" 1 upgraded1
must at 1 app push "$app" -n shop
check_new_app 2
step "$current" 4 upgraded2
step "$released" 1 taken-back
check_new_app 1
step "$current" 2 upgraded3
step "$current" 3 upgraded4
refused 'pgrade' "$current" cluster finalize
step "$current" 1 upgraded5
gate_until 'the upgrade is final' "$current" cluster finalize
has_current_version() { at "$1" status -o json | jq -e ".cluster_version == $current_version"; }
echo '-- pushed again' >>"$app/procedures/open.lua"
must "$current" app push "$app" -n bank
for i in 1 2 3 4; do
    gate_until "store $i has version $current_version" has_current_version $i
    check $i
done
check_new_app 4

must "$current" namespace create plain
gate_until 'a new namespace begins on store 4' is_on_store_4 plain
must "$current" namespace create tenant-new
must "$current" -n tenant-new --timeout 60000 kv put k secret-of-tenant-new
has_on_disk 1 secret-of-tenant-new || has_on_disk 2 secret-of-tenant-new || die 'void: no store has the value of the new tenant'
! has_on_disk 4 secret-of-tenant || die 'store 4 has the value of a tenant'

for name in upgraded{1..5} taken-back; do gate_read "$name"; done
upgrade_compare_replicas
upgrade_check_logs "$gate_dir"/?.log
cluster_kill 1
refused "needs storage version $current_version" "$released" start --config "$gate_dir/1.lua"
cluster_start 1 || die 'node 1 did not start again'
gate_end
