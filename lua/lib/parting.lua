-- flotilla: lib/parting.lua
--
-- Two scopes of `apart_from` avoid each other's stores. If both move at once, each dodges replicas that are about to
-- leave, and balance evens out stores that are about to change. Such moves are wasted, and their number depends on
-- the order of events, so no preview can tell it. Therefore they take turns:
--
--   1. the scopes with `apart_from` move, until none has a better store
--   2. the scopes that they name do the same; then 1 again, if need be
--   3. balance evens out the stores
--
-- Nothing waits for a turn whose moves fail, and balance does not wait for one that `moves` slows down.

local placement = require 'placement'
local ranks = require 'lib.ranks'

local parting = {}

local QUIET_MS = 3000     -- a turn outlasts its last move by this much: the region may not be ready for its next one at once
local STALLED_MS = 120000 -- nothing waits for a turn that has completed no move for this long

---@class kv.Parting kept in `round.shared` while scopes move apart
---@field yields boolean     it is the turn of the scopes with `apart_from`; false: of those that they name
---@field begins number      time from which replicas may move
---@field ends number        time at which the turn ends, unless it has more to move
---@field progressed number  time at which its last move was completed; at first `begins`
---@field awaited? boolean   a region waits for the next turn
---@field is_slowed? boolean the last region that wanted to move in its turn has a rule with `moves`
---@field moving table<string, string>  region -> the store to which it moves

---@param turn kv.Parting
---@param now number
---@return boolean
local function is_stalled(turn, now) return now - turn.progressed >= STALLED_MS end

--- Returns true if the proposal moves a replica away from a scope that it is to avoid.
---@param stores kv.Stores
---@param region kv.Region
---@param proposal table
---@return boolean
function parting.parts(stores, region, proposal)
  local related = stores.rules:at(region).prefs.related
  local from, to = stores.by_id[proposal.from], stores.by_id[proposal.to]
  if not (related and related.apart[1] and from and to) then return false end
  local rank_of = placement.replica_ranks(stores, region, from.id)
  return ranks.relation((rank_of(to))) < ranks.relation((rank_of(from)))
end

--- Takes such a move if it is the turn of the region's scope; else notes why it waits.
---@param round kv.Round
---@param region kv.Region
---@param move table
---@param lasting_ms number  the first turn begins after so long: the regions are then split at the ends of the scopes
---@return boolean  as round:take()
function parting.take(round, region, move, lasting_ms)
  local now, related = round.view.now, assert(round.stores.rules:at(region).prefs.related)
  local begins = now + lasting_ms
  local turn = round.shared.parting or { yields = true, begins = begins, ends = begins, progressed = begins, moving = {} }
  round.shared.parting = turn
  if turn.yields ~= (related.yields == true) and not is_stalled(turn, now) then
    turn.awaited = true
    return round:take(region, nil, 'waits until the other scope has moved: ' .. move.reason)
  end
  turn.ends, turn.is_slowed = math.max(turn.ends, now + QUIET_MS), related.moves[1] ~= nil
  if now < turn.begins then return round:take(region, nil, 'waits whether this lasts: ' .. move.reason) end
  if not round:take(region, move) then return false end
  turn.moving[tostring(region.id)] = tostring(move.to)
  return true
end

--- Follows the moves of the turn, and ends it if it has no more. Call it once in a plan, after take().
---@param round kv.Round
---@param had_room boolean  the plan could have begun another move. If not, it has not looked for one
function parting.advance(round, had_room)
  local turn, now = round.shared.parting, round.view.now
  if not turn then return end
  for id, to in pairs(turn.moving) do
    local region = round.view:region(u64(id))
    turn.ends = now + QUIET_MS
    if not (region and (region.to or round.result:has(region))) then
      turn.moving[id] = nil
      for _, peer in ipairs(region and region.peers or {}) do
        if tostring(peer.store) == to then turn.progressed = now end
      end
    end
  end
  if now < turn.ends or not had_room then return end
  turn.yields, turn.ends = not turn.yields, now + QUIET_MS
  round.shared.parting, turn.awaited = turn.awaited and turn or nil, nil
end

--- Returns why balance moves no replica now; nil if it may.
---@param round kv.Round
---@return string?
function parting.why_balance_waits(round)
  local turn = round.shared.parting
  return turn and not turn.is_slowed and not is_stalled(turn, round.view.now)
    and 'balance moves no replica until the scopes of apart_from have moved apart' or nil
end

return parting
