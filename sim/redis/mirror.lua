-- A copy of the namespace's rows, from the changes that replicas apply. After each log entry, audit.lua looks at the keys
-- that it has changed.
--
-- The first replica that applies an entry counts. A call locks all its rows before it changes one, so a key without a locked
-- row has whole calls, also if its rows are in several regions.
local audit = require 'sim.redis.audit'
local model = require 'sim.redis.model'
local order = require 'sim.redis.order'

---@class sim.Row
---@field value? string
---@field stamp string of its last change, as bytes that sort like it
---@field ms number the time of that stamp
---@field is_locked boolean
---@field due? number the time of its timer; 0: that has failed, and pauses

---@class sim.Mirror
---@field offset_ms integer hlc.max_offset_ms
---@field keys table<string, table<string, sim.Row>> by the row of the head, and by what follows that in a row's key
---@field stamps table<string, string> by row, also of those that are gone
---@field entry string the stamp of the last change that was reported
---@field changed table<string, string> by that entry: for each row that of its head
---@field applied table<string, boolean> the values of scenes/events.lua that a row has had
---@field announced table<string, boolean> those of which a subscriber has heard
local mirror = {}
mirror.__index = mirror

---@param offset_ms integer
---@return sim.Mirror
function mirror.new(offset_ms)
  return setmetatable({ offset_ms = offset_ms, keys = {}, stamps = {}, entry = '', changed = {}, applied = {}, announced = {} }, mirror)
end

--- Call it when no row is locked any more.
function mirror:check_announced()
  for _, value in ipairs(model.sorted_keys(self.announced)) do
    if not self.applied[value] then error(('an event has announced the write of %s, which no replica has applied'):format(value), 0) end
  end
end

--- Raises an error if the last entry has left a key whose rows disagree.
function mirror:check()
  local heads = {}
  for _, head in pairs(self.changed) do heads[head] = true end
  self.changed = {}
  for _, head in ipairs(model.sorted_keys(heads)) do
    local is_locked = false
    for _, row in pairs(self.keys[head]) do is_locked = is_locked or row.is_locked end
    if not is_locked then
      local ok, why = pcall(audit.check, self.keys[head], self.offset_ms)
      if not ok then error(('the rows of %s disagree: %s'):format(order.show(head:sub(1, -3)), why), 0) end
    end
  end
end

---@param key string of a row
---@param row sim.Row after a change
---@param keeps_value boolean
function mirror:apply(key, row, keeps_value)
  if row.stamp ~= self.entry and next(self.changed) then self:check() end
  self.entry = row.stamp
  for value in (key:find '^.%-events' and row.value or ''):gmatch '<[^<>]+>' do self.applied[value] = true end
  if row.stamp <= (self.stamps[key] or '') and not self.changed[key] or key:find '^%z\1' then return end
  local head, rest = key:match '^(.-%z%z)(.*)'
  if not head then return end -- the home of a call without keys
  local rows = self.keys[head] or {}
  if keeps_value then row.value = rows[rest] and rows[rest].value end
  rows[rest] = (row.value or row.due or row.is_locked) and row or nil
  self.keys[head], self.stamps[key], self.changed[key] = rows, row.stamp, head
end

return mirror
