#!/usr/bin/env bash
# Tests a backup by a program that knows neither revisions of the policy nor dropped namespaces (old_program.py).
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

# old_backup FILE COMMAND...: runs the command, and at once a backup, which must succeed without a warning.
old_backup() {
    exec {proxy}< <(python3 tests/backup/old_program.py "$endpoint")
    read -r -u "$proxy" address
    until_does "${@:2}"
    run 0 "$f" -e "$address" backup create "$1"
    [[ $err != *lacks* && $err != *'has no'* ]] || failed "a false alarm: $err"
    [ -z "$(cat <&"$proxy")" ] || failed 'the program is told of a dropped namespace'
}

node_new "$tmp" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'
run 0 "$f" namespace create gone
seq -f '%.0f,v' 100000 >"$tmp/rows.csv" # so many that the backup begins before they are purged
run 0 "$f" -n gone kv load --no-header "$tmp/rows.csv"
until_does "$f" policy set repair.replicas 5

case_of 'parameters without scripts'
old_backup "$tmp/parameters" "$f" namespace drop gone --yes
run 0 "$f" policy unset repair.replicas
run 0 "$f" restore "$tmp/parameters" --policy
run 0 "$f" admin policy.revision -o json
says '"repair.replicas": 5'
run 1 "$f" restore "$tmp/parameters" --scripts "$tmp/none"
errs 'has no scripts'

case_of 'pushed scripts'
mkdir -p "$tmp/policy/rules"
echo 'return {} -- pushed' >"$tmp/policy/rules/any.lua"
old_backup "$tmp/pushed" "$f" policy push "$tmp/policy" --yes --no-preview
run 0 "$f" policy rollback --to 0
run 0 "$f" restore "$tmp/pushed" --policy
run 0 "$f" admin policy.revision -o json
says '"repair.replicas": 5'
says '-- pushed'
run 0 "$f" restore "$tmp/pushed" --scripts "$tmp/scripts"
run 0 diff -r "$tmp/policy" "$tmp/scripts"

case_of 'an app is not left out'
run 0 "$f" app new "$tmp/shop"
run 0 "$f" app push "$tmp/shop" -n shop
exec {proxy}< <(python3 tests/backup/old_program.py "$endpoint")
read -r -u "$proxy" address
run 3 "$f" -e "$address" backup create "$tmp/without"
errs "use a flotilla of the nodes' version"
run 0 "$f" backup create "$tmp/with"
old_backup "$tmp/removed" "$f" app rollback -n shop --to 0
finish
