#!/usr/bin/env bash
# Tests that what releases have stored beside the rows still takes effect: users, pending writes, records, policies,
# quotas and standbys (data/README.md). Each check_KIND belongs to a make_KIND of make_data.sh.
#
#   tests/upgrade/released_state.sh [ARCHIVE]...     such as 0.7/access; default: all
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/data-lib.sh
. tests/lib/data-lib.sh
# shellcheck source=../lib/follow-lib.sh
. tests/lib/follow-lib.sh
# shellcheck source=../lib/clock-lib.sh
. tests/lib/clock-lib.sh
clean_up() { stop follower; stop_nodes KILL; }

as() { "$f" --certs "$nodes/$1" "${@:2}"; }
as_bob() { FLOTILLA_PASSWORD=$1 as anna --user bob "${@:2}"; }

# check_rights OPTION...
check_rights() {
    until_does as shop "$@" kv put shop/k v
    run '1|3' as shop "$@" kv put other v && errs 'may not write'
    until_says v as_bob secret "$@" kv get shop/k
    run '1|3' as_bob secret "$@" kv put shop/k v && errs 'may not write'
    run '1|3' as_bob wrong "$@" kv get shop/k && errs password
}

# eventual_rows NODE
eventual_rows() {
    local name
    for name in carts tags; do "$f" -e "$(address_of "$1")" -n $name kv scan -o json | fields key value; done | xargs
}

check_access() {
    local name
    local -x FLOTILLA_CERTS=$nodes/anna
    start_option=--migrate start_nodes c1 c2
    until_says 'changed early deleted early k early' eventual_rows c1
    start_option=--migrate start_nodes c3
    for name in c1 c2 c3; do
        until_says 'changed pending new pending k early,pending' eventual_rows $name
        check_rights -e "$(address_of $name)"
        run 4 as eve -e "$(address_of $name)" kv get shop/k && errs revoked
        run '1|3' env -u FLOTILLA_CERTS "$f" -e "$(address_of $name)" kv get shop/k
    done
    run 0 "$f" audit verify
    run 0 stop_nodes

    case_of "$about, the users of the backup"
    echo "return { data_dir = 'new', address = '127.0.0.1:20800', http = { address = '' }, storage = { ballast_bytes = 0 } }" \
        >"$nodes/new.lua"
    run 0 env -C "$nodes" "$f" init --config new.lua
    cp -r "$nodes/tls" "$nodes/new/"
    start_nodes new
    until_does "$f" store list
    run 0 "$f" restore "$nodes/users.backup" --timeout 60000
    check_rights
}

# The node's clock is set back to a minute after the writes.
check_idempotency() {
    shifted $(($(<"$nodes/made") + 60 - $(date +%s))) start_nodes
    repeats() {
        until_says '"sum":"1"' add_once first
        until_says '"sum":"2"' add_once second
        until_says 'another request' add_once first other
        until_says '"sum":"3"' add_once third
    }
    repeats
    until_does "$f" cluster finalize
    repeats
    run 0 "$f" -n shop kv get n -o raw && is 3
}

# splits NAME: the copy of split.lua with this name decides to split a new range, and the cluster does it
splits() {
    fill default 30 "$1/"
    until_does has_split "$1"
    run 0 "$f" policy decisions --limit 100
    [[ $out != *.lua:* ]] || failed "a plan has failed: $out"
}
has_split() { "$f" policy decisions --limit 100 | grep "says $1," | grep -qw 'done'; }

check_policies() {
    local revision name
    start_nodes
    splits "$(tail -1 "$nodes/revisions")"
    while read -r revision name; do
        case_of "$archive, revision $name"
        run 0 "$f" policy rollback --to "$revision" --yes --no-preview
        splits "$name"
    done < <(head -n -1 "$nodes/revisions" | cat -n)
}

check_old_backup() {
    cp "$nodes/old.backup" "$tmp"
    start_empty_node "$nodes/c1.lua"
    run 0 "$f" restore "$tmp/old.backup" --timeout 60000
    run 0 "$f" kv get k -o raw && is v
    run 3 "$f" -n gone kv get k && errs 'no namespace'
    run 0 "$f" admin policy.revision -o json && says '"repair.replicas": 5'
    splits "${archive%/*}-modules"
}

leader_of() { "$f" region find -n "$1" k -o json | jq .leader; }
events_of() { "$f" backup changes "$repo" -n tenant-a "$1" --since 2027-01-01T00:00:00Z -o json | fields event; }

check_tenants() {
    local repo=$nodes/repository
    cp -r "$nodes/test-keys" "$tmp/keys"
    start_nodes c1 c2 c3
    until_does "$f" -n tenant-a kv get last
    run 0 diff "$nodes/rows" <(tenant_rows)

    case_of "$archive, waiting changes"
    run 0 events_of saved && is put
    run 0 events_of waiting && is ''
    start_follower --every 500ms
    until_says put events_of waiting
    stop follower TERM # it saves the last writes first
    run 0 "$f" backup list "$repo" -o json
    out=$(fields kind <<<"$out") && is full # after a gap, there would be another backup

    case_of "$archive, the family"
    run '1|3' "$f" -n tenant-full kv put k v && errs quotas/tenants.lua
    run 0 "$f" namespace create tenant-new --wait --timeout 60000
    run 0 leader_of tenant-new && is 3
    fill tenant-new 150
    until_says $'tenant-new\tfull' "$f" quota list -o raw
    run 0 stop_nodes

    case_of "$archive, the standby"
    start_nodes standby
    until_does "$f" store list
    run 0 "$f" restore "$repo" --promote --timeout 60000
    run 0 diff "$nodes/rows" <(tenant_rows)
    run 0 "$f" -n tenant-b txn add count 1
    rm -r "$tmp/keys"
}

archives=("$@")
[ $# -gt 0 ] || readarray -t archives < <(cd "$data" && ls -- */{access,idempotency*,policies,old_backup,tenants}.tar.zst)
for archive in "${archives[@]%.tar.zst}"; do
    case_of "$archive"
    unpack_nodes "$data/$archive.tar.zst"
    kind=${archive#*/}
    "check_${kind%-of-*}"
    run 0 stop_nodes
done
finish
