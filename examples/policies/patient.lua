-- Splits a region only if it was too large in several plans in a row. An example of a policy that keeps state between
-- plans (runs of the policy), and across a reload of the scripts.

local rounds = require 'lib.round'
local split = require 'split'
local values_of = require 'lib.values'

local patient = {
  api = 1,
  name = 'patient',
  version = '1.0.0',
  kind = 'placement',
  params = rounds.params {
    patience = { type = 'integer', default = 5, min = 1, max = 1000,
      doc = 'consecutive plans that must want a split before a region is split' },
  },
}

-- Splits regions that were too large in `patience` plans in a row. round.state.seen counts these plans for each region.
-- round:take() adds a proposal; if it gets nil instead, it only notes `why` the region is not split.
local function patient_splits(round, params)
  local limits, seen, seen_before = values_of(split.params), {}, round.state.seen
  for region in round.view:regions { larger = limits.max_bytes, moving = false } do
    local id = tostring(region.id)
    local split_key, why = split.decide(region, limits)
    if split_key then
      seen[id] = (seen_before[id] or 0) + 1
      if seen[id] < params.patience then
        split_key, why = nil, ('%s, for %d of %d plans'):format(why, seen[id], params.patience)
      end
    end
    round:take(region, split_key and { kind = 'split', key = split_key, reason = why }, why)
  end
  round.state.seen = seen -- a region that was small enough in between starts from zero
end

-- lua/README.md explains the passes of a plan.
function patient.plan(view, params, state)
  local round = rounds.begin(view, params, state)
  round:steps() -- continues the moves that are under way
  round:repairs()
  round:hand_over() -- takes leadership from stores that drain, are lost or are nearly full
  patient_splits(round, params)
  round:relief() -- moves replicas away from nearly full disks
  round:spread() -- separates replicas of a region that share a zone or a host
  round:replicas()
  round:leaders()
  return round:answer()
end

function patient.save(state) return state end

function patient.init(_, saved)
  local state = rounds.state(saved)
  state.seen = saved and saved.seen or {}
  return state
end

return patient
