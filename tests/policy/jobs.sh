#!/usr/bin/env bash
# The jobs and alerts of a pushed policy: their rights, their failures, and where their results are shown.
# shellcheck disable=SC2119 # node_start needs no arguments
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
# shellcheck source=../lib/expect.sh
. tests/lib/expect.sh
need_program
trap 'node_kill; rm -rf "$tmp"' EXIT
f=$flotilla own=$tmp/own
mkdir -p "$own/jobs" "$own/alerts" "$own/verbs"
node_new "$tmp/node" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' },
  policy = { session_instructions = 2000000, instructions = 5000000, session_deadline_ms = '5s' }," || die 'init failed'
node_start || die 'the node did not start'
page=$(sed -n 's/^ready.*http on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$node_dir/ready")
[ -n "$page" ] || die 'the node has no web page'
http() { curl -sS --noproxy '*' "http://$page$1"; }
push() { "$f" policy push "$own" --yes --no-preview; }
# job NAME FIELDS BODY: BODY is in line 3
job() { printf "return { every = '1s', %s\n  run = function(host, state)\n%s\nend }\n" "$2" "$3" >"$own/jobs/$1.lua"; }

case_of 'a wrong job or alert is refused with its line'
job wrong "rigths = {}," ''
run 1 "$f" policy check "$own"
errs "jobs/wrong.lua:1: unknown field 'rigths'"
job wrong $'\n'"rights = { 'admin' }," ''
run 1 push
errs "jobs/wrong.lua:2: 'rights' has 'admin', but a job can have only"
rm "$own/jobs/wrong.lua"
echo "return { severity = 'bad', check = function() end }" >"$own/alerts/wrong.lua"
run 1 "$f" policy check "$own/alerts/wrong.lua"
errs "alerts/wrong.lua:1: 'severity' must be"
rm "$own/alerts/wrong.lua"

case_of 'plain modules stay plain'
echo "return { every = 60, run = function() error 'ran' end, more = 1 }" >"$own/jobs/plain.lua"
echo "local unused = 1" >"$own/jobs/unused.lua"
echo "return function() error 'ran' end" >"$own/alerts/plain.lua"
job count "rights = { 'operate' }," "state.n = (state.n or 0) + 1 host.verb('store.set', { id = 1, flags = { counted = state.n > 1 } })"
job viewer '' "host.verb('store.set', { id = 1, flags = { viewer = true } })"
job sender "rights = { 'audit' }," "host.call('log.level', { level = 'debug', job_rights = 'operate' })"
job reader "rights = { 'operate', 'policy', 'audit' }," "host.call('kv.get', { key = 'k' })"
job loop '' 'while true do end'
job nap '' "host.sleep(5500) return 'awake'"
cp examples/operations/alerts/no_zone.lua "$own/alerts/"
printf "return { severity = 'note', check = function()\nwhile true do end end }" >"$own/alerts/loop.lua"
printf "return { severity = 'note', check = function()\nhost.call 'status' end }" >"$own/alerts/caller.lua"
run 0 "$f" policy check "$own"
says 'jobs/plain.lua: no job, but a plain module'
says 'jobs/count.lua: a job, every 1s; rights: operate'
run 0 push

case_of 'a job keeps its state, has its own name in the audit log, and may wait for longer than the deadline'
until_says '"counted": true' "$f" store show 1 -o json
until_says 'job:count' "$f" audit list
until_says awake "$f" policy jobs

case_of 'a job has only its rights, and fails alone'
says 'jobs/viewer.lua:3: PERMISSION_DENIED: store.set needs the right "operate"'
says 'jobs/sender.lua:3: PERMISSION_DENIED: log.level needs the right "operate"'
says 'jobs/reader.lua:3: PERMISSION_DENIED: kv.get needs a right that no job can have'
says 'jobs/loop.lua:3: the budget of 2000000 instructions is used up'
[[ $out != *plain* && $out != *unused* ]] || failed "plain modules are listed: $out"

case_of 'alerts are in the command line, on the page and in the metrics'
run 0 "$f" policy pause
until_says 'Store 1 has no zone.' "$f" cluster alerts
says 'The policies are paused'
says 'An alert fails: alerts/loop.lua:2: the budget'
says 'An alert fails: alerts/caller.lua:2: host.call: there is no node'
says 'A job fails: jobs/loop.lua:3'
until_says 'Store 1 has no zone.' http /api/cluster
run 0 "$f" metrics --prefix flotilla_script_problems -o raw
says $'file="alerts/no_zone.lua"\t1'
says $'file="jobs/count.lua"\t0'
run 0 "$f" policy jobs
says paused

case_of 'a change of other scripts does not make a job due'
run 0 "$f" policy resume
rm "$own"/{jobs,alerts}/*
echo "return { every = '1h', run = function(_, _, now_ms) return 'at ' .. now_ms end }" | tee "$own/jobs/edited.lua" >"$own/jobs/hourly.lua"
result_of() { "$f" policy jobs | grep "^$1" | grep -o '[a-z]* [0-9]\{13\}'; }
run 0 push
until_says 'at ' result_of hourly
first=$out
until_says 'at ' result_of edited
sed -i 's/at /anew /' "$own/jobs/edited.lua"
run 0 push
until_says 'anew ' result_of edited
run 0 result_of hourly
is "$first"

case_of 'a rollback ends the jobs, and a node stops while a job sleeps'
run 0 "$f" policy rollback --to 0
until_says '[]' "$f" policy jobs -o json
job nap '' 'host.sleep(1e6)'
run 0 push
until_says running sh -c "'$f' policy jobs | grep ^nap"
node_stop || failed 'the node did not stop cleanly'
finish
