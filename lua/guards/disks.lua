-- flotilla: guards/disks.lua
--
-- New data fills all disks alike. This guard objects if the policy's moves fill one that had room, while no store is missing.

local FREE_BEFORE, FREE_LOW = 0.25, 0.15 -- of the disk; below 0.1 it gets no more replicas
local GAIN = 1.5 -- times its part of all bytes

---@param facts kv.Facts
---@param store kv.StoreFacts
---@return number
local function part_of(facts, store) return store.bytes / math.max(facts.bytes, 1) end

---@type kv.Guard
return {
  doc = 'moves that fill a disk',
  lasting_ms = 30000,
  harm = function(before, now)
    local text, worst = nil, nil
    for id, was in pairs(before.stores) do
      local store = now.stores[id]
      if not (store and was.free) or was.usable and not store.usable and store.free >= FREE_LOW then return end
      if was.free >= FREE_BEFORE and store.free < FREE_LOW and part_of(now, store) > GAIN * part_of(before, was) then
        text = ('the disk of store %s is %.0f %% full, and was %.0f %% full'):format(id, 100 - 100 * store.free, 100 - 100 * was.free)
      end
    end
    for _, cause in ipairs(text and now.causes or {}) do
      local is_own = cause.is_rule or (now.changed or {})[cause.file or 'pd.lua']
      if is_own and cause.moved_bytes > (worst and worst.moved_bytes or 0) then worst = cause end
    end
    if worst then return text, worst end
  end,
}
