-- The keys that have changed in the source and are not copied yet, oldest first. Times are in milliseconds.
--
-- A key is queued once, however often it changes. After a large key is copied it rests, so that it gets at most a fifth of
-- the time even if it changes without a pause.

local names = require 'import.redis_names'

local REST_FACTOR, REST_MS_MIN = 4, 1000
local SHORT_PASS_MS = 2000

---@class kv.RedisBacklog
---@field queued kv.RedisNames with the time of the first change
---@field queue table<integer, string> the same names, from `first` to `last`
---@field first integer
---@field last integer
---@field resting table<string, number> until when
---@field rest_end number of all
local backlog = {}
backlog.__index = backlog

---@return kv.RedisBacklog
function backlog.new()
  return setmetatable({ queued = names.new(), queue = {}, first = 1, last = 0, resting = {}, rest_end = 0 }, backlog)
end

---@param key string
---@param now number
function backlog:add(key, now)
  if not self.queued:add(key, now) then return end
  self.last = self.last + 1
  self.queue[self.last] = key
end

---@return integer
function backlog:size() return self.queued.count end

--- Returns true if names have not fitted, so that only a comparison of all keys finds every change.
---@return boolean
function backlog:has_overflowed() return self.queued.dropped > 0 end

--- Returns true if keys should be taken soon, so that it does not overflow.
---@return boolean
function backlog:is_long() return self.queued:is_half_full() end

---@return string? key
function backlog:next_key() return self.queue[self.first] end

--- Returns how long the next key has waited.
---@param now number
---@return number
function backlog:age(now) return self:size() > 0 and now - self.queued.values[self.queue[self.first]] or 0 end

--- Removes the first `count` keys, and returns them. Those that rest go to the end of the queue instead.
---@param count integer
---@param now number math.huge: no key rests
---@return string[]
function backlog:take(count, now)
  if now >= self.rest_end then self.resting = {} end
  local keys = {}
  for _ = 1, math.min(count, self:size()) do
    local key = self.queue[self.first]
    self.queue[self.first], self.first = nil, self.first + 1
    if now < (self.resting[key] or 0) then
      self.last = self.last + 1
      self.queue[self.last] = key
    else
      self.queued:remove(key)
      keys[#keys + 1] = key
    end
  end
  return keys
end

--- Lets large keys rest that were copied together.
---@param keys string[]
---@param began number
---@param now number
function backlog:rest(keys, began, now)
  local rest_end = now + math.max(REST_FACTOR * (now - began), REST_MS_MIN)
  for _, key in ipairs(keys) do self.resting[key], self.rest_end = rest_end, math.max(self.rest_end, rest_end) end
end

---@alias kv.RedisPass { keys: integer, ms: number } one pass over the backlog

--- Returns true if waiting would not shorten the last step: a pass is short, or passes neither get faster nor fall behind.
---@param before kv.RedisPass?
---@param last kv.RedisPass
---@return boolean
function backlog.is_caught_up(before, last)
  return last.ms < SHORT_PASS_MS or before ~= nil and last.ms > 0.75 * before.ms and last.keys <= 1.1 * before.keys
end

return backlog
