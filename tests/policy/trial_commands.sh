#!/usr/bin/env bash
# What the commands that change the policy say and ask during a trial, in a pipe and on a terminal.
# shellcheck disable=SC2119 # node_start needs no arguments
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=../lib/expect.sh
. tests/lib/expect.sh
need_program
trap 'node_kill; rm -rf "$tmp"' EXIT
f=$flotilla

# answer TEXT COMMAND...: runs the command with a terminal as its input, on which TEXT is typed.
answer() {
    python3 -c '
import os, subprocess, sys
keyboard, terminal = os.openpty()
os.write(keyboard, sys.argv[1].encode() + b"\n")
sys.exit(subprocess.call(sys.argv[2:], stdin=terminal))' "$@"
}

mkdir -p "$tmp/policy/rules"
echo "return { scope = { prefix = 'logs/' }, merge = false }" >"$tmp/policy/rules/logs.lua"
node_new "$tmp/node" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
node_start || die 'the node did not start'
run 0 "$f" namespace create ready --mode hash # waits until the PD leader knows the cluster's version

case_of 'parameters on trial'
run 2 "$f" policy set load.tolerance 0.3 --trial 5s
run 1 "$f" policy set repair.replicas 1 --trial 30m
errs 'never changes the number of replicas'
run 0 answer n "$f" policy set load.tolerance 0.3 # nothing is on trial, so it does not ask
run 0 "$f" policy set load.tolerance 0.4 --trial 30m
says 'Revision 2 is in force on 1 node: load.tolerance = 0.4 with a trial of 30 min'
run 0 answer n "$f" policy unset load.tolerance --trial 1m
errs 'It continues the trial of revision 2, and lasts at least as long. If it fails, revision 1 is restored.'

case_of 'a trial survives a restart'
node_kill
node_start || die 'the node did not start again'
until_says '30 min left; if it fails, revision 1 is restored' "$f" policy guards

case_of '--strict-guards refuses to end a trial, and a terminal only warns'
run 1 "$f" policy set load.tolerance 0.5 --strict-guards
errs 'this would end the trial of revision 3, so nothing was set'
run 1 answer n "$f" policy push "$tmp/policy" --no-preview
errs 'add --trial 30m'
run 0 answer n "$f" policy set load.tolerance 0.5
errs 'revision 3 is still on trial'
says 'Revision 4'

case_of 'after the trial, a rollback undoes one change'
run 0 answer n "$f" policy rollback --no-preview
says 'rollback to 3'
errs 'revision 3, which never passed its trial'
errs 'rollback --to 1'

case_of 'a pipe is not asked'
run 0 "$f" policy push "$tmp/policy" --no-preview --trial 30m
run 0 "$f" policy set load.tolerance 0.5
errs 'this has ended the trial of revision 6'

case_of 'during a trial, a rollback undoes one change, and with --baseline all'
for tolerance in 0.1 0.2; do run 0 "$f" policy set load.tolerance $tolerance --trial 30m; done
run 1 "$f" policy rollback --strict-guards
errs 'this would end the trial of revision 9, so nothing was rolled back: add --baseline'
run 0 answer n "$f" policy rollback --no-preview
says 'rollback to 8'
for tolerance in 0.3 0.4; do run 0 "$f" policy set load.tolerance $tolerance --trial 30m; done
run 2 "$f" policy rollback --baseline --to 1
run 0 "$f" policy rollback --no-preview --baseline
says 'rollback to 10'
finish
