#!/usr/bin/env bash
# A gateway of this version, beside a store of release 0.6: it sends no reports that the store would count as errors, and
# `top --by` says whose load is missing.
#
#   tests/upgrade/gate-upgrade-top.sh [RELEASED_PROGRAM]     default: builds release 0.6 from the project's history, once
released=${1:-}
# shellcheck source=../lib/lib-upgrade.sh
. "$(dirname "$0")/../lib/lib-upgrade.sh"
[ -n "$released" ] || build_released 0.6

flotilla=$released
cluster_run "$gate_dir" 1 "$gate_config"
flotilla=$current
cluster_gateway 2
at_gateway() { "$current" -e "127.0.0.1:${cluster_ports[2]}" "$@" 2>&1; }
gate_until 'the gateway serves' at_gateway kv put k v
sleep 2 # a gateway would report every second
gate_until 'top answers' at_gateway top --by namespace
grep -q 'store 1 is missing: it runs an earlier version' "$gate_dir/said" || die 'top does not miss the store'
gate_until 'the store has metrics' "$current" metrics --prefix flotilla_requests_total
! grep UNIMPLEMENTED "$gate_dir/said" || die 'the gateway sends what the store does not know'
echo 'ok: a gateway reports only to stores of its own version'
