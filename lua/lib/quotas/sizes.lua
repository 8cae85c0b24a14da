-- flotilla: lib/quotas/sizes.lua
--
-- Stores count bytes by region. So the size of a namespace is known only once it has regions of its own:
--
--   namespaces   | 1 ..... | 2 ................ | 3 .....
--   regions      [ 7 ........... )[ 8 ... )[ 9 )[ 10 ....     8 and 9 count for namespace 2; 7 must be split first

local sizes = {}

---@class kv.Size of a namespace
---@field bytes number         of live keys and values in those of its own regions that are measured: the true size is no smaller
---@field tombstones number    the bytes of deleted keys in these regions
---@field most number          the true size is no larger; math.huge while a region is not measured
---@field leaders kv.U64[]     the stores that lead its regions
---@field boundaries string[]  the keys at which a region must be split, because it also has keys of other namespaces

---@param id integer
---@return string  the first encoded key of the namespace with this id
local function first_key(id)
  return string.char(math.floor(id / 2 ^ 24), math.floor(id / 2 ^ 16) % 256, math.floor(id / 2 ^ 8) % 256, id % 256)
end

---@param view kv.View
---@param id integer  of the namespace
---@return kv.Size
function sizes.of(view, id)
  local from, to = first_key(id), first_key(id + 1)
  local size, leads, counted_to = { bytes = 0, tombstones = 0, most = 0, leaders = {}, boundaries = {} }, {}, from
  for region in view:regions { start_key = from, end_key = to } do
    local start_key, end_key, leader = region.start_key, region.end_key, region.leader
    local begins_before, ends_after = start_key < from, end_key == keys.INF or end_key > to
    if begins_before then table.insert(size.boundaries, from) end
    if ends_after then table.insert(size.boundaries, to) end
    -- After a split, the estimate of a region may be half of a large neighbour's bytes.
    if region.measured then
      local live = math.max(0, region.bytes - (region.overhead_bytes or 0))
      size.most = size.most + live
      if not begins_before and not ends_after then
        size.bytes, size.tombstones = size.bytes + live, size.tombstones + (region.tombstone_bytes or 0)
      end
      if start_key <= counted_to then counted_to = ends_after and to or end_key --[[@as string]] end
    end
    if leader and not leads[leader] then
      leads[leader] = true
      table.insert(size.leaders, leader)
    end
  end
  if counted_to ~= to then size.most = math.huge end
  return size
end

return sizes
