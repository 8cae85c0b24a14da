-- Splits regions that have too many keys, whatever their size in bytes and their load. Try it:
--
--   flotilla policy check examples/policies/by_keys.lua
--   cp examples/policies/by_keys.lua lua/pd.lua      -- a node whose policy.lua_dir is lua/ loads it at once
--
-- It neither splits by size or load, nor merges. In all other respects it does the same as the lua/pd.lua that it
-- replaces.

local rounds = require 'lib.round'

local by_keys = {
  api = 1,
  name = 'by_keys',
  version = '1.0.0',
  kind = 'placement',
  params = rounds.params {
    max_keys = { type = 'integer', default = 1000000, min = 100, doc = 'a region with more keys is split' },
  },
}

-- The shipped passes, which lua/README.md explains, but with a loop of its own instead of round:splits().
function by_keys.plan(view, params, state)
  local round = rounds.begin(view, params, state)
  round:steps() -- continues the moves that are under way
  round:repairs()
  round:hand_over() -- takes leadership from stores that drain, are lost or are nearly full
  for region in view:regions { moving = false } do
    local split_key = region.middle_key
    if region.keys > params.max_keys and split_key then
      round:take(region, { kind = 'split', key = split_key,
        reason = ('%.0f keys, over max_keys %.0f'):format(region.keys, params.max_keys) })
    end
  end
  round:relief() -- moves replicas away from nearly full disks
  round:spread() -- separates replicas of a region that share a zone or a host
  round:replicas()
  round:leaders()
  return round:answer()
end

function by_keys.save(state) return state end

function by_keys.init(_, saved) return rounds.state(saved) end

return by_keys
