-- flotilla: lib/region_size.lua
--
-- Lets regions grow with the cluster. Writes to fewer regions share more log entries, but a small cluster needs small
-- regions for its balance, and a small disk for the room that a snapshot takes.
--
--   regions for each store    below 32    32     48     64 and more
--   split above               64 MiB      128    192    256
--   smallest disk, at least               8 GiB  12     16
--
-- The number of regions is durable. Their sizes are not: a new PD leader would take the cluster for small, and split it.
-- Merges keep their threshold, so a change of the limit moves no data. A max_bytes that the user has chosen is exact.

local split = require 'split'

local region_size = {}

local DEFAULT_BYTES = 64 * 2 ^ 20 -- of split.max_bytes; an own copy of split.lua may have another one
local FACTOR_MAX = 4
local REGIONS_PER_STEP = 16 -- for each store
local REGIONS_PER_DISK = 64 -- the smallest disk has room for so many of the largest regions

--- Returns by how much regions may exceed split.max_bytes: 1 to FACTOR_MAX.
---@param view kv.View
---@return integer
function region_size.factor(view)
  local param = split.params and split.params.max_bytes
  if not param or param.value ~= nil or param.default ~= DEFAULT_BYTES then return 1 end
  if (view.region_count or 0) < 2 * REGIONS_PER_STEP then return 1 end -- too few even for one store
  local stores, factor = 0, FACTOR_MAX
  for store in view:stores() do
    if store.state ~= 'removed' then
      stores = stores + 1
      -- a disk of unknown size only delays splits
      if store.capacity_bytes > 0 then factor = math.min(factor, store.capacity_bytes / REGIONS_PER_DISK / DEFAULT_BYTES) end
    end
  end
  return math.max(1, math.floor(math.min(factor, view.region_count / math.max(stores, 1) / REGIONS_PER_STEP)))
end

--- Returns the parameters for split.decide(): those of round:limits(), with the size at which the region is split now.
---@param round kv.Round
---@param region kv.Region
---@param factor integer  region_size.factor()
---@return table
function region_size.limits(round, region, factor)
  local limits = round:limits(region)
  if factor > 1 and not round.stores.rules:at(region).prefs.max_bytes then limits.max_bytes = factor * limits.max_bytes end
  return limits
end

return region_size
