-- Balances replicas only at night, when there is little load. At any time it repairs and splits regions, balances
-- leaders, moves replicas away from nearly full disks, and continues moves that have begun. It merges no regions.
--
--   flotilla policy check examples/policies/night.lua
--   cp examples/policies/night.lua lua/pd.lua
--
-- spec/sim/night_spec.lua tests it on a cluster of real nodes in virtual time.

local rounds = require 'lib.round'

local night = {
  api = 1,
  name = 'night',
  version = '1.0.0',
  kind = 'placement',
  params = rounds.params {
    from = { type = 'number', default = 1, min = 0, max = 24, doc = 'the hour (UTC) at which the night begins' },
    to = { type = 'number', default = 5, min = 0, max = 24,
      doc = 'the hour (UTC) at which the night ends; if less than `from`, on the next day' },
  },
}

-- Returns true if the time `now` (ms since 1970) is in the night, which lasts from params.from to params.to in UTC.
function night.is_now(now, params)
  local hour = now / 3600000 % 24
  if params.from <= params.to then return hour >= params.from and hour < params.to end
  return hour >= params.from or hour < params.to
end

-- lua/README.md explains the passes of a plan.
function night.plan(view, params, state)
  local round = rounds.begin(view, params, state)
  round:steps() -- continues the moves that are under way
  round:repairs()
  round:hand_over() -- takes leadership from stores that drain, are lost or are nearly full
  round:splits()
  round:relief() -- moves replicas away from nearly full disks
  if night.is_now(view.now, params) then
    round:spread() -- separates replicas of a region that share a zone or a host
    round:replicas()
  end
  round:leaders()
  return round:answer()
end

-- Adds a note to `flotilla region why`.
function night.why(view, params, _, _, store)
  if not store and not night.is_now(view.now, params) then return 'replicas are balanced only at night' end
end

function night.save(state) return state end

function night.init(_, saved) return rounds.state(saved) end

return night
