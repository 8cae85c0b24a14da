-- flotilla: lib/guards/missed.lua
--
-- The last changes of a PD leader are lost with its session. A rule that gathers all leaders also takes that of region 1,
-- and so would hide its own work from the guards. This file infers such transfers from where the rules keep the leaders.

local origin = require 'lib.origin'
local placement = require 'placement'
local ranks = require 'lib.ranks'
local values_of = require 'lib.values'

local REGIONS_MAX = 500

--- Names a rule, if the rules put the region's leader before each of its other voters.
---@param stores kv.Stores
---@param region kv.Region
---@return string? reason
---@return string? file
local function why_it_leads(stores, region)
  local at, reason, rules = stores.rules:at(region), nil, {}
  local rank = placement.leader_rank(stores, region, stores.by_id[region.leader])
  for _, peer in ipairs(region.peers) do
    if not peer.learner and peer.store ~= region.leader then
      if at.terms.leader[peer.store] then
        reason = ('store %s is %s'):format(tostring(peer.store), at.terms.leader[peer.store])
        rules = { origin.forbidding(stores.rules.hard, region, 'leader', peer.store) }
      elseif ranks.scores_higher(rank, placement.leader_rank(stores, region, stores.by_id[peer.store])) then
        local names = {}
        for i, rule in ipairs(at.prefs.prefer_leader) do names[i] = rule.name end
        reason = (names[2] and 'rules %s prefer its leader' or 'rule %s prefers its leader'):format(table.concat(names, ', '))
        rules = at.prefs.prefer_leader
      else
        return nil
      end
    end
  end
  return reason, origin.files_of(rules)
end

---@param view kv.View
---@param gains table<string, integer>  store -> its new leaders that nothing explains
---@return kv.Accepted[]
return function(view, gains)
  local stores, changes = placement.stores(view, values_of(placement.params)), {}
  local left = REGIONS_MAX
  for _, store in ipairs(stores) do
    local limit = math.min(gains[tostring(store.id)] or 0, left)
    left = left - limit
    if limit > 0 then
      for region in view:regions { store = store.id, limit = limit, sampled = true } do
        local reason, file = why_it_leads(stores, region)
        changes[#changes + 1] = reason and { kind = 'transfer_leader', reason = reason, region = region.id, version = region.version,
          file = file, from = u64(0), to = store.id, bytes = region.bytes, ops_per_s = region.reads_per_s + region.writes_per_s }
      end
    end
  end
  return changes
end
