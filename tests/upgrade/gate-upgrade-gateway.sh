#!/usr/bin/env bash
# Tests the upgrade of a store whose gateway stays at the fourth release:
#   - An app with settings or built-in modules is refused until the upgrade is final.
#   - The gateway does not know that built-in procedures need the right `push`. The store refuses them all the same.
#   - No node of that release takes a dry run for a call.
#
#   tests/upgrade/gate-upgrade-gateway.sh [RELEASED_PROGRAM]     default: builds release 0.4 from the project's history, once
released=${1:-}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"
[ -n "$released" ] || build_released 0.4
flotilla=$released
app=$gate_dir/app

# as USER NODE ARGUMENT...
as() { "$current" --certs "$gate_dir/$1" -e "127.0.0.1:${cluster_ports[$2]}" "${@:3}"; }
# refuses TEXT COMMAND...
refuses() {
    local said
    ! said=$("${@:2}" 2>&1) && echo "$said" && [[ $said == *"$1"* ]]
}

cluster_new "$gate_dir" 1 "$gate_config" || die 'init failed'
"$flotilla" cert authority "$gate_dir/1/tls" >/dev/null || die 'there is no authority'
cluster_start 1 || die 'the store did not start'
gate_until 'a token is made' "$flotilla" cluster token --config "$gate_dir/1.lua"
token=$(grep -x '[^ ]*' "$gate_dir/said")
cluster_ports[2]=$(free_port) || die 'there is no free port'
echo "return { data_dir = '$gate_dir/2', address = '127.0.0.1:${cluster_ports[2]}', http = { address = '' }, $gate_config
  role = 'gateway', cluster = { join = '127.0.0.1:${cluster_ports[1]}' } }" >"$gate_dir/2.lua"
gate_until 'the gateway joins' "$flotilla" init --config "$gate_dir/2.lua" --join "127.0.0.1:${cluster_ports[1]}" --token "$token"
cluster_start 2 || die 'the gateway did not start'
for user in anna web; do
    gate_until 'a certificate is made' "$flotilla" cert user "$gate_dir/1/tls" "$gate_dir/$user"
    gate_until 'a user is made' as anna 1 user create $user
done
mkdir -p "$app/procedures"
echo "return function(tx) return tx:add('n', 1) end" >"$app/procedures/count.lua"
gate_until 'the app is pushed' as anna 1 app push -n shop "$app"
gate_until 'web may call it' as anna 1 user grant web call -n shop
gate_until 'the store refuses a dry run' refuses 'unknown field' as anna 1 call -n shop --dry-run count

kill -TERM "${cluster_pids[1]}"
wait "${cluster_pids[1]}" || die 'the store did not stop cleanly'
flotilla=$current
cluster_start 1 || die 'the store does not start with this version'
module=(call -n shop --json .module '"procedures.count"' '[]')
gate_until 'a built-in procedure is refused' refuses 'cluster finalize' as anna 1 "${module[@]}"
gate_until 'so is a dry run' refuses 'cluster finalize' as anna 1 call -n shop --dry-run count
echo "return require 'flotilla.show'" >"$app/show.lua"
gate_until 'so is a built-in module' refuses "show.lua:1: the module 'flotilla.show' needs" as anna 1 app push -n shop "$app"
echo 'return { exact_numbers = true }' >"$app/app.settings.lua"
gate_until 'and a setting' refuses 'app.settings.lua needs cluster version 5' as anna 1 app push -n shop "$app"

gate_until 'the upgrade is final' as anna 1 cluster finalize
gate_until 'the app is pushed' as anna 1 app push -n shop "$app"
gate_until 'the gateway refuses a dry run' refuses 'unknown field' as web 2 call -n shop --dry-run count
gate_until 'nothing has counted' refuses 'there is no key' as anna 1 kv get -n shop n
gate_until 'web calls it at the gateway' as web 2 call -n shop count
gate_until 'anna calls a built-in procedure there' as anna 2 "${module[@]}"
gate_until 'web may not' refuses 'flotilla user grant web push -n shop' as web 2 "${module[@]}"
echo 'ok: built-in procedures need the upgrade, and the right push'
