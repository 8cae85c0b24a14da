#!/usr/bin/env bash
# Tests that a write with an Idempotency-Key takes effect once across the upgrade from the fourth release, whichever
# program gets its repeat. Nodes 1 and 2 are stores, and node 3 is a gateway that is upgraded last.
#
#   tests/upgrade/gate-upgrade-http.sh [RELEASED_PROGRAM]     default: builds release 0.4 from the project's history, once
released=${1:-}
# shellcheck source=../lib/gate.sh
. "$(dirname "$0")/../lib/gate.sh"
[ -n "$released" ] || build_released 0.4
current=$flotilla flotilla=$released
export FLOTILLA_HTTP_DATA_API=true
gate_begin 2
cluster_gateway 3

# answers TEXT NODE HEADER [KEY]: succeeds if the response to an `add` has the text.
answers() {
    curl -sS "http://$(sed 's/.*http on \([^ ,]*\).*/\1/' "$gate_dir/$2.ready")/v1/txn?namespace=shop" \
        -H "Idempotency-Key: $3" --json "{\"writes\": [{\"add\": \"${4:-n}\"}]}" | tee /dev/stderr | grep -qF "$1"
}
# counts SUM HEADER NODE...: the write has this result at each node.
counts() { for node in "${@:3}"; do gate_until "node $node answers $2 with $1" answers "\"sum\":\"$1\"" "$node" "$2"; done; }
upgrade() {
    flotilla=$current
    cluster_kill "$1"
    cluster_start "$1" || die "node $1 does not start with $current"
}
has_namespace() { "$flotilla" namespace list | grep -q " $1 "; }

gate_until 'a namespace' "$flotilla" namespace create shop --mode txn
counts 1 released 1 2 3
upgrade 1
counts 2 mixed 1 2 3
upgrade 2
gate_until 'the upgrade is final' "$flotilla" cluster finalize
gate_until 'the namespace for records' has_namespace http-idempotency-records
counts 1 released 1 2 3
counts 2 mixed 1 2 3
counts 3 gateway 3 1 2
counts 4 final 1 2
gate_until 'the released gateway refuses the repeat' answers 'repeat it on an upgraded node' 3 final
for header in released final; do gate_until 'another request is refused' answers 'another request' 2 $header other; done

upgrade 3
gate_until 'the old records are dropped' "$flotilla" namespace drop http-idempotency --yes
counts 4 final 1 2 3
counts 5 last 3 2 1
gate_end
