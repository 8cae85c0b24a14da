-- Compares keys of the selected databases, and may patch those of the target. Small keys are compared in batches. A large
-- one is compared alone, after the others, and with larger pages.

local client = require 'import.redis_client'
local diff = require 'import.redis_diff'
local diff_stream = require 'import.redis_diff_stream'
local source = require 'import.redis_source'
local tasks = require 'import.redis_tasks'

local compare = { TOLERANCE_MS = 1000 } -- of expiry: the two servers have different clocks

local BATCH_KEYS, LARGE_ELEMENTS = 200, 1000
local PAGE_ELEMENTS, LARGE_PAGE_ELEMENTS, PAGE_BYTES = 100, 2000, 1024 * 1024

local DIFFS = { string = diff.string, list = diff.list, hash = diff.hash, set = diff.set, zset = diff.zset, stream = diff_stream }

---@class kv.RedisVerdict
---@field is 'same'|'patched'|'missing'|'different'|'surplus'|'large' missing: only the source has the key; surplus: only the target
---@field why? string
---@field elements? kv.RedisElements that the target has now

---@class kv.RedisComparison
---@field may_fix? boolean differences within a key are patched, where that is cheaper than a copy
---@field is_known? boolean the keys were equal before their last changes, and their names come from client tracking
---@field cached? fun(key: string): kv.RedisElements?, integer what the target had, and the room for what it will have
---@field is_unchanged? boolean they are streams, and tracking has reported no change of their entries

---@class kv.RedisPair: kv.RedisComparison one key on both sides. Its methods run in a task, and end it on an error
---@field run kv.RedisRun
---@field key string
---@field source kv.RedisPipeline
---@field target kv.RedisPipeline
---@field fields_may_expire boolean
---@field now_ms number on the target's clock, or on the source's if that is behind
---@field is_alone boolean
---@field aspect string what a difference found now would be
---@field written kv.RedisSlot
---@field has_fixed? boolean
---@field known? kv.RedisElements of the target, before this comparison
---@field elements? kv.RedisElements and after it
---@field room integer bytes for those
local pair = {}
pair.__index = pair

--- Ends the task: only a copy of the key makes it equal.
---@param why string?
function pair:differ(why) tasks.finish { is = 'different', why = why or self.aspect } end

--- Writes to the target.
---@param words kv.RedisWords
function pair:fix(words)
  if not self.may_fix or self.written.refusal then self:differ() end
  self.has_fixed = true
  tasks.post(self.target, words, self.written)
end

--- Says how large the key is, before anything of its value is written.
---@param elements number
function pair:expect(elements)
  if elements > LARGE_ELEMENTS and not self.is_alone then tasks.finish { is = 'large' } end
end

--- Sets `known`, `elements` and `room`, if there is a cache.
---@param held integer how many elements the target has
---@param empty { members: string[], values: table? }
function pair:recall(held, empty)
  if not self.cached then return end
  local known, room = self.cached(self.key)
  self.known = known and #known.members == held and known or nil
  self.elements, self.room = { members = empty.members, values = empty.values, bytes = 0 }, room
end

---@param slot kv.RedisSlot
---@return any
function pair:reply(slot)
  if slot.refusal then self:differ('it cannot be compared: ' .. slot.refusal) end
  return slot.reply
end

---@param pipeline kv.RedisPipeline
---@param words kv.RedisWords
---@return kv.RedisSlot
local function exchange(pipeline, words)
  local slot = tasks.post(pipeline, words)
  tasks.wait()
  return slot
end

---@param pipeline kv.RedisPipeline
---@param words kv.RedisWords
---@return any
function pair:ask(pipeline, words) return self:reply(exchange(pipeline, words)) end

--- Like ask(), but returns nil if the server does not have the command.
---@param pipeline kv.RedisPipeline
---@param words kv.RedisWords
---@return any
function pair:try(pipeline, words)
  local slot = exchange(pipeline, words)
  return not (slot.refusal or ''):find '^ERR' and self:reply(slot) or nil
end

---@param words kv.RedisWords
---@return any wanted the reply of the source
---@return any held that of the target
function pair:both(words)
  local wanted, held = tasks.post(self.source, words), exchange(self.target, words)
  return self:reply(wanted), self:reply(held)
end

---@param name string a command that returns the size of a key
---@return integer wanted
---@return integer held
function pair:counts(name)
  local wanted, held = self:both { name, self.key }
  return wanted + 0, held + 0
end

--- Returns the size of the next page.
---@param count integer of the last one
---@param bytes integer
---@return integer
function pair:next_count(count, bytes)
  return math.max(2, math.min(math.floor(count * PAGE_BYTES / bytes), self.is_alone and LARGE_PAGE_ELEMENTS or PAGE_ELEMENTS))
end

--- Iterates over the pages of HSCAN, SSCAN or ZSCAN.
---@param pipeline kv.RedisPipeline
---@param name string
---@return fun(): string[]?
function pair:scan(pipeline, name)
  local cursor, count = nil, PAGE_ELEMENTS
  return function()
    if cursor == '0' then return nil end
    local slot = exchange(pipeline, { name, self.key, cursor or '0', 'COUNT', count })
    cursor, count = self:reply(slot)[1], self:next_count(count, slot.bytes)
    return slot.reply[2]
  end
end

--- Iterates over the rows of a command that returns a range.
---@param pipeline kv.RedisPipeline
---@param words_of fun(count: integer, seen: integer): kv.RedisWords asks for the next page
---@return fun(): any
function pair:rows(pipeline, words_of)
  local page, at, seen, count, is_last = {}, 0, 0, PAGE_ELEMENTS, false
  return function()
    if at == #page and not is_last then
      local slot = exchange(pipeline, words_of(count, seen))
      if slot.refusal and count > 2 then count, slot = 2, exchange(pipeline, words_of(2, seen)) end -- the reply may be too large
      page, at = self:reply(slot), 0
      is_last, count = #page < count, self:next_count(count, slot.bytes)
    end
    if at == #page then return nil end
    at, seen = at + 1, seen + 1
    return page[at]
  end
end

--- Compares two replies of PEXPIRETIME.
---@param wanted string
---@param held string
---@return boolean
function pair:is_same_time(wanted, held)
  if wanted == held or self.may_fix and self.run.has_expiry_time then return wanted == held end
  return math.abs(wanted - held) <= compare.TOLERANCE_MS and wanted + 0 > 0 and held + 0 > 0
end

--- Returns true if a reply of PEXPIRETIME is about something that is gone. For --verify, that includes the tolerance.
---@param ms string
---@return boolean
function pair:is_over(ms)
  return ms == '-2' or ms ~= '-1' and not self.may_fix and ms + 0 <= self.now_ms + compare.TOLERANCE_MS
end

--- Compares a key that has the same type on both sides.
---@param name string of the type
---@param wanted_ms string
---@param held_ms string
---@return kv.RedisVerdict
function pair:compare_values(name, wanted_ms, held_ms)
  local expiry = wanted_ms == '-1' and { 'PERSIST', self.key } or { 'PEXPIREAT', self.key, wanted_ms }
  self.aspect = 'its expiry differs'
  if not self:is_same_time(wanted_ms, held_ms) then self:fix(expiry) end -- first, or the key might expire while it is patched
  self.aspect = 'its value differs'
  DIFFS[name](self)
  if not self.has_fixed then return { is = 'same', elements = self.elements } end
  self:fix(expiry) -- it may have expired before, and been written anew
  tasks.wait()
  return self.written.refusal and { is = 'different' } or { is = 'patched', elements = self.elements }
end

---@param question string
---@param expiry_of fun(reply: string): string
---@return kv.RedisVerdict
function pair:compare(question, expiry_of)
  local key, run = self.key, self.run
  local want, want_expiry = tasks.post(self.source, { 'TYPE', key }), tasks.post(self.source, { question, key })
  local have, have_expiry = tasks.post(self.target, { 'TYPE', key }), exchange(self.target, { 'PEXPIRETIME', key })
  if self.is_known and source.presence(want.reply) == 'elsewhere' then return { is = 'same' } end
  if want.refusal or want_expiry.refusal then
    run.source:check('to read ' .. client.quoted(key), want.refusal and want.reply or want_expiry.reply)
  end
  run:note_type(key, want.reply)
  local wanted_ms = want.reply == 'none' and '-2' or expiry_of(want_expiry.reply)
  if wanted_ms == '-2' and have.refusal then return { is = have.refusal:find '^ERR a key has %d+ bytes' and 'same' or 'surplus' } end
  if wanted_ms == '-2' and have_expiry.refusal then return { is = 'surplus' } end
  local held_ms = self:reply(have) == 'none' and '-2' or self:reply(have_expiry)
  if self:is_over(wanted_ms) and self:is_over(held_ms) then return { is = 'same' } end
  if wanted_ms == '-2' or held_ms == '-2' then return { is = held_ms == '-2' and 'missing' or 'surplus' } end
  if want.reply ~= have.reply or not DIFFS[want.reply] then self:differ 'its type differs' end
  return self:compare_values(want.reply, wanted_ms, held_ms)
end

---@param run kv.RedisRun
---@param keys string[]
---@param how kv.RedisComparison
---@param is_alone boolean
---@return kv.RedisVerdict[]
local function compare_batch(run, keys, how, is_alone)
  local from, to = tasks.pipeline(run.source), tasks.pipeline(run.target)
  local now_ms, question, expiry_of = run.target:time() - run.lead_ms, run:expiry_question()
  return tasks.run(keys, function(key)
    return setmetatable({
      may_fix = how.may_fix, is_known = how.is_known, is_unchanged = how.is_unchanged, cached = how.cached,
      run = run, key = key, source = from, target = to, is_alone = is_alone,
      fields_may_expire = run.fields_may_expire, now_ms = now_ms, written = {},
    }, pair):compare(question, expiry_of)
  end, { from, to }, function() run:pulse() end)
end

--- Reports a verdict for each key that is not large, and returns the others.
---@param run kv.RedisRun
---@param keys string[]
---@param how kv.RedisComparison
---@param report fun(key: string, verdict: kv.RedisVerdict)
---@return string[] large
function compare.small(run, keys, how, report)
  local large = {}
  for first = 1, #keys, BATCH_KEYS do
    local batch = { unpack(keys, first, math.min(first + BATCH_KEYS - 1, #keys)) }
    for i, verdict in ipairs(compare_batch(run, batch, how, false)) do
      if verdict.is == 'large' then large[#large + 1] = batch[i] else report(batch[i], verdict) end
    end
  end
  return large
end

--- Reports a verdict for each of the keys that small() has returned.
---@param run kv.RedisRun
---@param keys string[]
---@param how kv.RedisComparison
---@param report fun(key: string, verdict: kv.RedisVerdict)
function compare.large(run, keys, how, report)
  for _, key in ipairs(keys) do report(key, compare_batch(run, { key }, how, true)[1]) end
end

return compare
