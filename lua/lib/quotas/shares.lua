-- flotilla: lib/quotas/shares.lua
--
-- A rate is a limit for the whole cluster, but each store enforces only its share. This file divides a rate of 1,000:
--
--   store      1     2     3
--   served   200   300     0
--   refused    0   900     0
--   share    222   778   100     1 keeps what it uses, 2 gets the rest, and 3 gets the floor, here a tenth
--
-- 1. Stores get what they demand. If that exceeds the rate, the largest demands are cut to one level.
-- 2. What is left goes mostly to the stores that are at their limit, because their demand may be any larger.
-- 3. Headroom and floors come on top. A store that does not use them therefore takes nothing from the others.
-- 4. Shares follow a load that moves only after about two seconds. What it has lost meanwhile is made up slowly.

local shares = {}

local HEADROOM = 1.1 -- a steady load varies by this much without being refused
-- The demand of a store at its limit, as a multiple of what it has served. Backoff hides refusals, and retries inflate them.
local GROWTH_MIN, GROWTH_MAX = 1.25, 2
local LIMITED_PARTS = 4 -- of the rest, a store at its limit gets this many times as much as all others together
local MAKE_UP_MAX, MAKE_UP_SECONDS = 0.1, 10 -- the rate is corrected by at most this fraction, and over at least this time
local LOST_SECONDS_MAX = 3

---@class kv.Demand of one store
---@field store kv.U64
---@field served number   per second, in the unit of the rate
---@field refused number  likewise
---@field is_limited boolean  it has refused or delayed requests, because its share was used up

---@class kv.Shares
---@field rate number
---@field floor number  the share of each store that is not in `of`
---@field of table<kv.U64, number>
---@field lost_seconds number  that they make up

---@param demand kv.Demand
---@param floor number
---@return number
local function wanted_by(demand, floor)
  local served = demand.served
  if not demand.is_limited then return served end
  return math.max(floor, GROWTH_MIN * served, math.min(served + demand.refused, GROWTH_MAX * served))
end

--- Returns the highest level to which the demands can be met within the rate, and what is left of the rate then.
---@param rate number
---@param wanted number[]
---@return number level  math.huge: all are met
---@return number rest
local function fill(rate, wanted)
  table.sort(wanted)
  for i, amount in ipairs(wanted) do
    local level = rate / (#wanted - i + 1)
    if amount >= level then return level, 0 end
    rate = rate - amount
  end
  return math.huge, rate
end

---@param rate number
---@param demands kv.Demand[]  of the stores that have requests, or lead a region of the namespace
---@param floor_part number  of the rate
---@param lost_seconds number  of shares.lost()
---@return kv.Shares
function shares.divide(rate, demands, floor_part, lost_seconds)
  local total = rate * (1 + math.max(-MAKE_UP_MAX, math.min(MAKE_UP_MAX, lost_seconds / MAKE_UP_SECONDS)))
  local floor = floor_part * total
  local function parts_of(demand) return demand.is_limited and LIMITED_PARTS * #demands or 1 end
  local wanted, parts, of = {}, 0, {}
  for i, demand in ipairs(demands) do wanted[i], parts = wanted_by(demand, floor), parts + parts_of(demand) end
  local level, rest = fill(total, wanted)
  for _, demand in ipairs(demands) do
    local share = math.max(wanted_by(demand, floor) + rest * parts_of(demand) / parts, HEADROOM * demand.served)
    of[demand.store] = math.max(floor, math.min(share, level, total))
  end
  return { rate = rate, floor = floor, of = of, lost_seconds = lost_seconds }
end

--- Returns how many seconds of its rate a namespace has lost, while it wanted more than it got. Negative: it got too much.
---@param rate number
---@param demands kv.Demand[]
---@param so_far number   the last result
---@param seconds number  since then
---@return number
function shares.lost(rate, demands, so_far, seconds)
  local served, is_limited = 0, false
  for _, demand in ipairs(demands) do served, is_limited = served + demand.served, is_limited or demand.is_limited end
  if not is_limited and served <= rate then return 0 end
  return math.max(-LOST_SECONDS_MAX, math.min(LOST_SECONDS_MAX, so_far + (1 - served / rate) * seconds))
end

return shares
