#!/usr/bin/env bash
# Tests that a program which would leave out apps or the policy (old_program.py) gets no backup of them.
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"

# old_backup FILE: makes a backup through the proxy.
old_backup() {
    exec {proxy}< <(python3 tests/backup/old_program.py "$endpoint")
    read -r -u "$proxy" address
    "$f" -e "$address" backup create "$1"
}

node_new "$tmp" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
# shellcheck disable=SC2119
node_start || die 'the node did not start'

case_of 'an app is not left out'
run 0 "$f" app new "$tmp/shop"
run 0 "$f" app push "$tmp/shop" -n shop
run 3 old_backup "$tmp/without"
errs "use a flotilla of the nodes' version"
run 0 "$f" app rollback -n shop --to 0
run 0 old_backup "$tmp/removed"

case_of 'nor is the policy'
run 0 "$f" policy set repair.replicas 5
run 3 old_backup "$tmp/without"
errs "use a flotilla of the nodes' version"
run 0 "$f" backup create "$tmp/with"
finish
