-- flotilla: passes/relief.lua
--
-- A full disk refuses writes. This pass moves replicas away from stores that have less than `placement.free_min` of their
-- disk free. That is urgent: it waits neither for other moves, nor for an administrator's cooldown, nor for a pause.
-- The files of a replica stay for a while after it has left, so the pass remembers what a store has given away.
-- Otherwise it would empty the store.
--
-- Parameters: `regions_per_pass` of balance.lua.

local balance = require 'balance'

local pass = { name = 'relief', params = balance.params }

local LEAVING_MS = 300000 -- after a replica has left, its files are assumed to stay for this long

---@alias kv.Given table<string, { bytes: number, at: number }>  store -> bytes of the replicas that have left; time of the last

--- Adds to `leaving_bytes` of each store what it has given away in earlier plans, and forgets what is gone by now.
---@param round kv.Round
---@param given kv.Given
local function count_given(round, given)
  for id, gift in pairs(given) do
    local store = round.stores.by_id[u64(id)]
    if round.view.now - gift.at >= LEAVING_MS or not store then
      given[id] = nil
    else
      store.leaving_bytes = store.leaving_bytes + gift.bytes
    end
  end
end

---@param round kv.Round
---@param params table
---@param state { given: kv.Given? }
function pass.run(round, params, state)
  local given = state.given or {}
  state.given = given
  if not round.has_run.relief then count_given(round, given) end
  local function was_moved(region) return round.result:has(region) or round.state.moved[tostring(region.id)] ~= nil end
  while not round:is_full() do
    local region, move = balance.next_relief(round.view, round.stores, params, was_moved)
    if not region or not move then return end
    if round:take(region, move) then
      local id = tostring(move.from)
      given[id] = { bytes = (given[id] and given[id].bytes or 0) + region.bytes, at = round.view.now }
    end
  end
end

return pass
