-- For clients that are all in one zone, the home zone: makes stores in this zone lead all regions that have a replica
-- there. A rule does this in three lines: examples/placement/rules/preferred_leaders.lua.
--
--   flotilla policy check examples/policies/home_zone.lua
--   cp examples/policies/home_zone.lua lua/pd.lua
--
-- Otherwise it does the same as lua/pd.lua, but merges no regions, and does not balance leaders over all stores: that
-- would move them out of the home zone again.

local placement = require 'placement'
local rounds = require 'lib.round'

local home_zone = {
  api = 1,
  name = 'home_zone',
  version = '1.0.0',
  kind = 'placement',
  params = rounds.params {
    zone = { type = 'string', default = 'east', doc = 'the zone (store label `zone`) for region leaders' },
  },
}

-- Returns the store in `zone` that should become the region's leader, or nil. It must be no worse a leader than the
-- present one, or round:hand_over() would take the leadership away again.
local function next_leader(region, stores, zone)
  local best, rank = placement.leader(stores, region, region.leader, function(store)
    return store.labels.zone == zone and placement.has_room_to_lead(store)
  end)
  return best and placement.compare(rank, placement.leader_rank(stores, region, stores.by_id[region.leader])) <= 0 and best or nil
end

-- Transfers leadership from stores in other zones to stores in the home zone. Each plan looks at up to 100
-- regions of each store, beginning with a random one.
local function lead_at_home(round, zone)
  for _, store in ipairs(round.stores) do
    if store.labels.zone ~= zone then
      for region in round.view:regions { store = store.id, moving = false, sampled = true, limit = 100 } do
        local to = not region.busy and not round:is_cooling_down(region) and next_leader(region, round.stores, zone)
        if to then round:take(region, { kind = 'transfer_leader', to = to.id, reason = 'it is led in zone ' .. zone }) end
      end
    end
  end
end

-- lua/README.md explains the passes of a plan.
function home_zone.plan(view, params, state)
  local round = rounds.begin(view, params, state)
  round:steps() -- continues the moves that are under way
  round:repairs()
  round:hand_over() -- takes leadership from stores that drain, are lost or are nearly full
  round:splits()
  round:relief() -- moves replicas away from nearly full disks
  round:spread() -- separates replicas of a region that share a zone or a host
  round:replicas()
  lead_at_home(round, params.zone)
  return round:answer()
end

function home_zone.save(state) return state end

function home_zone.init(_, saved) return rounds.state(saved) end

return home_zone
