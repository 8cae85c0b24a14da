#!/usr/bin/env bash
# `flotilla policy capture` and `policy preview`: on a node, and on the made-up capture of a larger cluster.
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

node_new "$tmp/node" "storage = { ballast_bytes = 0, segment_bytes = '4MiB' }, policy = { params = { placement = { free_min = 0 } } }," ||
    die 'init failed'
node_start || die 'the node did not start'

made_up() { luajit -e "io.write(require 'spec.sim.made_up_capture' { stores = 6, regions = $1 })" >"$tmp/six"; }
preview() { run "$1" "$f" policy preview --from "$tmp/six" "${@:2}"; }

case_of 'what if'
made_up 60
preview 0
says 'Nothing would move.'
says 'Survives the loss of a zone: all keys, region 1.'
preview 0 --drain 3
says '30 moves (1.4 GiB to copy)'
says '3      draining  30 -> 0'
preview 0 --lose zone=b --add zone=d --add=zone=d -o json
says '"moves": 60,'
says '"id": 8,'
preview 0 --set repair.replicas=5
says ' like: 3 of 5 replicas'
preview 1 --lose zone=b --lose 1,4
says 'problem: no majority is left for 60 of 60 regions, and without region 1'
preview 1 --drain 1,2,3,4
says 'problem: the drain of store'
preview 0 --set split.max_bytes=32MiB
says '60 splits'
run 1 grep 'not counted' <<<"$out"
sed 's/"keys":[^,]*,//' "$tmp/six" >"$tmp/uncounted"
run 0 "$f" policy preview --from "$tmp/uncounted" --set split.max_bytes=32MiB
says 'warning: there may be far more splits'
sed -i '3s/"id"/"maintenance_ms":3600000,"id"/' "$tmp/six"
preview 0 --lose 1
says '30 moves'

case_of 'keys that would survive less'
made_up 6
mkdir -p "$tmp/less/rules"
echo "return { scope = { prefixes = { 'user000003', 'user000005' } }, voters = 1 }" >"$tmp/less/rules/cache.lua"
preview 0 "$tmp/less"
says 'Survives no loss: some keys, rule cache.'
says 'warning: the keys from 1:user000003 to 1:user000004, and 1 more range, would'
preview 1 "$tmp/less" --strict
preview 0 --set repair.replicas=5 --strict

case_of 'many moves are counted like few'
made_up 1200
preview 0 --drain 3
says '600 moves'
made_up 60

case_of 'bad input'
preview 2 --lose zone=x
errs 'no store matches "zone=x"'
preview 2 --lose 9
preview 2 --add d
errs '"d" is not a label'
preview 2 --set replicas
preview 1 --set repair.replica=5
errs 'the policy is refused'
head -c 3000 "$tmp/six" >"$tmp/cut"
run 1 "$f" policy preview --from "$tmp/cut"
errs 'the capture is damaged: line'

case_of 'a node'
run 0 "$f" policy preview --add zone=b --add zone=c
says '2 moves'
run 0 bash -c "'$f' store list -o raw | wc -l"
is 1
run 0 "$f" policy capture "$tmp/one"
run 0 stat -c %a "$tmp/one"
is 600
run 3 "$f" policy capture "$tmp/one"
errs 'it exists'
run 0 bash -c "'$f' policy capture - | '$f' policy preview --from - --add zone=b --add zone=c"
says '2 moves'

run 0 "$f" policy set repair.replicas 2
until_says '1 move ' "$f" policy preview --add zone=b --add zone=c
run 0 "$f" policy pause --for 1h
run 0 "$f" policy preview --add zone=b
says 'warning: this ignores that the policies are paused until'

case_of 'candidates'
mkdir -p "$tmp/new/rules"
rule() { echo "return { scope = { prefix = 'user00001' }, may_hold = function(s) return $1 end }" >"$tmp/new/rules/eu.lua"; }
rule "s.labels.zone ~= 'a'"
preview 0 "$tmp/new"
says '2 splits'
says 'rule eu'
rule "s.labels.zone == 'a'"
preview 1 "$tmp/new"
says 'problem: rule eu cannot be met'
rule "s.labels.host ~= 'h6' or error 'oops'"
preview 1 "$tmp/new"
says 'problem: a plan fails: rules/eu.lua:1:'
rule '('
preview 1 "$tmp/new"
errs 'rules/eu.lua:1:'

case_of 'a label that no store has'
rule "s.labels.zoen ~= 'a'"
preview 0 "$tmp/new"
says 'may_hold reads the label "zoen"'
rm "$tmp/new/rules/eu.lua"

case_of 'at rest, although a leader goes back and forth while other regions change'
echo "return { api = 1, name = 'pd', version = '1', kind = 'placement', plan = function(view)
  if view.region_count < 60 or view.region_count > 70 then return {} end
  local r, other = view:region(4), view:region(view.region_count - 50)
  if r.busy or other.busy then return {} end
  return { { kind = 'transfer_leader', region = r, to = r.leader == u64(1) and 2 or 1, reason = 'counts' },
    { kind = 'split', region = other, key = other.middle_key, reason = 'large' } } end }" >"$tmp/new/pd.lua"
preview 0 "$tmp/new"
says 'Comes to rest'

case_of 'never at rest'
policy() {
    echo "return { api = 1, name = 'pd', version = '1', kind = 'placement', plan = function(view)
      local r = view:region(4); if not r or r.busy or view.region_count < 60 then return {} end
      local p = $1; p.region = r; return { p } end }" >"$tmp/new/pd.lua"
}
policy "r.leader == u64(1) and { kind = 'transfer_leader', to = 2, reason = 'west' } or { kind = 'transfer_leader', to = 1, reason = 'east' }"
preview 1 "$tmp/new"
says 'problem: never comes to rest: region 4'
says '(west)'
says '(east)'
policy "view.region_count == 60 and { kind = 'split', key = r.middle_key, reason = 'large' } or { kind = 'merge', reason = 'small' }"
preview 1 "$tmp/new"
says '(large)'
says '(small)'
policy "{ kind = 'transfer_leader', to = 6, reason = 'nice' }"
preview 0 "$tmp/new"
says 'warning: the checks keep refusing the transfer_leader of region 4 (nice)'

case_of 'the replay of recorded load'
preview 0 --replay 1h
says 'warning: there is no recorded load to replay'
luajit -e "io.write(require 'spec.sim.made_up_day' { stores = 6, regions = 12, minutes = 10, load = function(n, minute)
  return n > 1 and minute < 9 and { reads_per_s = n == 5 and 3000 or 50, writes_per_s = 5, zone = minute % 2 < 1 and 'a' or 'b' } or {} end })" >"$tmp/six"
mkdir -p "$tmp/day/rules"
near() { echo "return { scope = { prefix = 'user000005' }, $1 }" >"$tmp/day/rules/near.lua"; }
near 'prefer_leader = function(s, _, at) return at.region.request_zones[s.labels.zone] end'
preview 0 "$tmp/day" --replay 1h # without the option, a busy machine plays less
says 'Nothing would move at the present load.'
says 'Replay of the last 10 min of load:'
says 'read, write ms from b'
says 'leader transfers by rule near, like:'
says 'warning: in the replay,'
preview 0 "$tmp/day" --replay none
says 'Nothing would move.'
near 'prefer_leader = function(s, _, at) return at.region.reads_per_s > 0 and s.id ~= at.region.leader end, split = false'
sed -i 's/{"b":1}/{"a":1}/g' "$tmp/six" # callers that move are a cause to go back
preview 1 "$tmp/day" --strict --replay 1h
says 'warning: in the replay, guard movement:'
near 'split = false'
preview 0 "$tmp/day" --replay 1h -o json
says '"scope": "near"'
near 'prefer_leader = function(_, _, at) return at.region.reads_per_s == 3000 and error "too busy" end'
preview 1 "$tmp/day" --replay 1h
says 'problem: in the replay, a plan fails:'
near 'split = false'
mkdir -p "$tmp/day/guards"
echo "return { doc = 'load', harm = function(before) assert(before.ops_per_s == 0) end }" >"$tmp/day/guards/idle.lua"
preview 0 "$tmp/day" --replay 1h
says 'warning: in the replay, guard idle gives no verdict'
preview 2 --replay 1h --lose 1
preview 2 --replay soon
sed -i '10s/"bytes":/&-/' "$tmp/six"
preview 0 "$tmp/day"
says 'warning: the recorded load could not be replayed'
preview 1 --replay 1h
errs 'line 10: "bytes" is missing or not valid'

finish
