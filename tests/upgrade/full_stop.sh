#!/usr/bin/env bash
# Tests the migration of clusters from below version 7, on recorded data (data/README.md):
#   - Without --migrate a store is refused, and no file changes.
#   - A migration that is killed is repeated, and the stores that have migrated serve without the last one.
# For other programs beside these stores, see gate-upgrade-unfinalized.sh.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/data-lib.sh
. tests/lib/data-lib.sh
# shellcheck source=../lib/rows-lib.sh
. tests/lib/rows-lib.sh

state_of() { find "$1" -printf '%p %m %s %T@ %C@\n' | sort; }

# refuses ARCHIVE NODE
refuses() {
    case_of "$* without --migrate"
    unpack_nodes "$data/$1.tar.zst"
    state_of "$nodes" >"$tmp/before"
    run 3 env -C "$nodes" timeout 60 "$f" start --config "$2.lua"
    errs 'flotilla cluster finalize' && errs 'flotilla start --migrate'
    run 0 diff "$tmp/before" <(state_of "$nodes")
}
refuses 0.2/access c1 # with certificates
refuses 0.6/three c3  # a machine with two stores
refuses 0.7/three-of-0.3-unfinalized c2
refuses 0.1/three c1

has_migrated() { ! grep -qx 'min_reader 1' "$nodes/$1/IDENT"; }

case_of 'migrations that are killed'
for delay in 0 0.005 0.02 0.05 0.1 0.5 2; do
    for name in c1 c2; do
        env -C "$nodes" "$f" start --config $name.lua --migrate >/dev/null 2>>"$tmp/$name.log" &
        node_pids+=($!)
    done
    [ $delay = 0 ] || soon has_migrated c2 || die "no migration: $(tail -5 "$tmp/c2.log")"
    sleep $delay
    stop_nodes KILL
done

case_of 'two of three stores'
start_option=--migrate start_nodes c1 c2
until_does "$f" namespace create new --mode txn
until_does "$f" -n new kv put k v
run 0 cluster_version && is 7
# The first release has not recorded which namespaces share batches, so all of them count.
until_says 1-2 "$f" console --eval 'local r = view():region(1) return r.batched_min .. "-" .. r.batched_max'

case_of 'the last store'
start_option=--migrate start_nodes c3
until_says "$current_version" cluster_version
until_does "$f" region check
release=0.1 rows >"$tmp/rows"
run 0 sha256sum "$tmp/rows" && says "$(<"$data/0.1/digest")"
run 0 stop_nodes
finish
