#!/usr/bin/env bash
# The CPU time of previews of a large cluster, from a made-up capture in which every tenth region has load.
#
#   bench/preview.sh [REGIONS [STORES]]      default: 10000 regions on 12 stores; STORES is a multiple of 3
set -euo pipefail
cd "$(dirname "$0")/.."
flotilla=${FLOTILLA:-build/release/bin/flotilla}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

luajit -e "io.write(require 'spec.sim.made_up_capture' { regions = ${1:-10000}, stores = ${2:-12}, busy_each = 10 })" >"$tmp/capture"
mkdir -p "$tmp/rule/rules"
echo "return { scope = { prefix = 'user001' }, may_hold = function(s) return s.labels.zone ~= 'a' end }" >"$tmp/rule/rules/not_a.lua"

# Makes the folder $1, with 10,000 tenants in three rules, which each forbid a store. $2 is the format of a prefix.
tenants() {
    mkdir -p "$tmp/$1/rules"
    cat >"$tmp/$1/rules/tenants.lua" <<LUA
local rules = {}
for n = 1, 3 do
  local prefixes = {}
  for i = n, 10000, 3 do prefixes[#prefixes + 1] = ('$2'):format(i) end
  rules[n] = { name = 'not_' .. n, scope = { prefixes = prefixes }, may_hold = function(s) return s.id ~= n end }
end
return rules
LUA
}
tenants tenants 'user%06d'       # each has its region
tenants new-tenants 'web/%06d/'  # each needs one, and so does each gap between two

TIMEFORMAT='  %1U s user, %1S s system, %1R s elapsed'
measure() {
    echo "policy preview ${*#"$tmp/"}"
    time "$flotilla" policy preview --from "$tmp/capture" "$@" | sed -n '1s/^/  /p; /^problem/,$p'
}
measure
measure --drain 3
measure --add zone=d
measure --lose zone=b
measure "$tmp/rule"
measure "$tmp/tenants"
measure "$tmp/new-tenants"
