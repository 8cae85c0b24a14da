-- As redis_diff.lua, for a stream: its entries, its last id and counters, and its groups with their consumers and pending entries.
--
-- Entries never change, and new ones go to the end. So a large stream that is known to have been equal is compared from the target's
-- last entry on, and in full only if its length or its first entry then shows a difference.

local fields_of = require('import.redis_client').fields_of
local pending = require 'import.redis_pending'

--- Returns a text that sorts like an id. Its two numbers have 64 bits.
---@param id string
---@return string
local function rank(id) return ('%20s%20s'):format(id:match '^(%d+)%-(%d+)$') end

---@param a any[]|false
---@param b any[]|false|nil
---@return boolean
local function is_same_entry(a, b)
  if not a or not b then return not a and not b end
  for i, word in ipairs(a[2]) do
    if word ~= b[2][i] then return false end
  end
  return a[1] == b[1] and #a[2] == #b[2]
end

--- Iterates over the rows of a command that lists them by their ids. Before Redis 6.2, a range cannot exclude its start.
---@param c kv.RedisPair
---@param pipeline kv.RedisPipeline
---@param from string
---@param words_of fun(from: string, count: integer): kv.RedisWords
---@return fun(): any[]?
local function by_id(c, pipeline, from, words_of)
  local last
  local next_row = c:rows(pipeline, function(count) return words_of(last or from, count) end)
  return function()
    local row = next_row()
    if row and row[1] == last then row = next_row() end
    last = row and row[1]
    return row
  end
end

--- Visits the rows of both sides in the order of their ids. A side that lacks the id passes nil.
---@param next_wanted fun(): any[]?
---@param next_held fun(): any[]?
---@param visit fun(id: string, want: any[]?, have: any[]?)
local function merge(next_wanted, next_held, visit)
  local want, have = next_wanted(), next_held()
  while want or have do
    if want and have and want[1] == have[1] then
      visit(want[1], want, have)
      want, have = next_wanted(), next_held()
    elseif want and (not have or rank(want[1]) < rank(have[1])) then
      visit(want[1], want, nil)
      want = next_wanted()
    elseif have then
      visit(have[1], nil, have)
      have = next_held()
    end
  end
end

---@class kv.RedisStream what XINFO STREAM says
---@field length string
---@field first any[]|false entry
---@field top string the id of its last entry; 0-0: it has none
---@field last string the highest id that it has ever had
---@field added? string since Redis 7
---@field deleted? string the highest id that XDEL has removed; since Redis 7

---@param reply any[]
---@return kv.RedisStream
local function stream_of(reply)
  local fields = fields_of(reply)
  return {
    length = fields.length, first = fields['first-entry'], top = fields['last-entry'] and fields['last-entry'][1] or '0-0',
    last = fields['last-generated-id'], added = fields['entries-added'], deleted = fields['max-deleted-entry-id'],
  }
end

-- ---- Entries ----

--- Makes the entries from an id on equal. It keeps `held.top` and `held.last` up to date.
---@param c kv.RedisPair
---@param wanted kv.RedisStream
---@param held kv.RedisStream
---@param from string
---@return boolean has_kept an entry that the source lacks, but has not removed with XDEL when `wanted` was read
local function merge_entries(c, wanted, held, from)
  local function entries(pipeline, to)
    return by_id(c, pipeline, from, function(id, count) return { 'XRANGE', c.key, id, to, 'COUNT', count } end)
  end
  local has_kept = false
  merge(entries(c.source, wanted.last), entries(c.target, held.top), function(id, want, have)
    if not want and wanted.deleted and rank(id) > rank(wanted.deleted) then
      has_kept = true
    elseif not want then
      c:fix { 'XDEL', c.key, id }
    elseif have or rank(id) <= rank(held.top) then
      if not is_same_entry(want, have) then c:differ() end
    else
      if rank(id) <= rank(held.last) then c:fix { 'XSETID', c.key, held.top } end
      local words = { 'XADD', c.key, id }
      for i, word in ipairs(want[2]) do words[i + 3] = word end
      c:fix(words)
      held.top, held.last = id, id
    end
  end)
  return has_kept
end

---@param c kv.RedisPair
---@param wanted kv.RedisStream
---@param held kv.RedisStream
local function compare_entries(c, wanted, held)
  c:expect(wanted.length + 0)
  if rank(held.top) > rank(wanted.last) then c:differ() end
  if held.first and not wanted.first then c:fix { 'XTRIM', c.key, 'MAXLEN', 0 } end
  if held.first and wanted.first and rank(held.first[1]) < rank(wanted.first[1]) then c:fix { 'XTRIM', c.key, 'MINID', wanted.first[1] } end
  if c.is_known and c.is_alone then
    merge_entries(c, wanted, held, held.top)
    local now = stream_of(c:ask(c.target, { 'XINFO', 'STREAM', c.key }))
    if now.length == wanted.length and is_same_entry(wanted.first, now.first) then return end
  end
  if not merge_entries(c, wanted, held, '-') then return end
  local now = stream_of(c:ask(c.source, { 'XINFO', 'STREAM', c.key }))
  if not c.may_fix or now.length == wanted.length and now.last == wanted.last then c:differ() end -- else it was trimmed meanwhile
end

---@param c kv.RedisPair
---@param wanted kv.RedisStream
---@param held kv.RedisStream
local function compare_counters(c, wanted, held)
  c.aspect = 'its last id or its counters differ'
  if wanted.deleted == '0-0' and held.deleted ~= '0-0' then c:differ() end -- XSETID cannot reset it
  if not wanted.added then
    if held.last ~= wanted.last then c:fix { 'XSETID', c.key, wanted.last } end
  elseif c.has_fixed or held.last ~= wanted.last or held.added ~= wanted.added or held.deleted ~= wanted.deleted then
    c:fix { 'XSETID', c.key, wanted.last, 'ENTRIESADDED', wanted.added, 'MAXDELETEDID', wanted.deleted }
  end
end

-- ---- Groups ----

--- Visits the rows of XINFO GROUPS or CONSUMERS by their names, first those that only the target has.
---@param c kv.RedisPair
---@param words kv.RedisWords
---@param visit fun(name: string, want: table?, have: table?)
local function by_name(c, words, visit)
  local sides = { c:both(words) }
  for side, rows in ipairs(sides) do
    sides[side] = {}
    for _, row in ipairs(rows) do
      local fields = fields_of(row)
      sides[side][fields.name] = fields
    end
  end
  for name, have in pairs(sides[2]) do
    if not sides[1][name] then visit(name, nil, have) end
  end
  for name, want in pairs(sides[1]) do visit(name, want, sides[2][name]) end
end

---@param c kv.RedisPair
---@param stream kv.RedisStream of the source
---@param id string
---@return boolean
local function has_entry(c, stream, id)
  if not stream.first or rank(id) < rank(stream.first[1]) then return false end
  return stream.deleted and rank(id) > rank(stream.deleted) or c:ask(c.source, { 'XRANGE', c.key, id, id })[1] ~= nil
end

--- No command makes an id pending whose entry is gone, so those are left out.
---@param c kv.RedisPair
---@param stream kv.RedisStream of the source
---@param group string
local function compare_pending(c, stream, group)
  local function rows(pipeline)
    return by_id(c, pipeline, '-', function(id, count) return { 'XPENDING', c.key, group, id, '+', count } end)
  end
  merge(rows(c.source), rows(c.target), function(id, want, have)
    if not want then return c:fix { 'XACK', c.key, group, id } end
    if have and pending.is_same(want, have) and not (c.may_fix and pending.is_claimed_since(want, have)) then return end
    if not has_entry(c, stream, id) then return c.run:lose_pending(c.key) end
    c:fix(pending.claim(c.key, group, want))
  end)
end

---@param c kv.RedisPair
---@param stream kv.RedisStream of the source
local function compare_groups(c, stream)
  c.aspect = 'its consumer groups differ'
  by_name(c, { 'XINFO', 'GROUPS', c.key }, function(group, want, have)
    if not want then return c:fix { 'XGROUP', 'DESTROY', c.key, group } end
    local last, read = want['last-delivered-id'], want['entries-read']
    if not have or have['last-delivered-id'] ~= last or read ~= nil and have['entries-read'] ~= read then
      c:fix { 'XGROUP', have and 'SETID' or 'CREATE', c.key, group, last, 'ENTRIESREAD', read or -1 }
    end
    by_name(c, { 'XINFO', 'CONSUMERS', c.key, group }, function(consumer, is_wanted, is_held)
      if consumer == '' and not is_wanted then return end -- see redis_pending.lua
      if not (is_wanted and is_held) then c:fix { 'XGROUP', is_wanted and 'CREATECONSUMER' or 'DELCONSUMER', c.key, group, consumer } end
    end)
    compare_pending(c, stream, group)
  end)
end

---@param c kv.RedisPair
return function(c)
  local want, have = c:both { 'XINFO', 'STREAM', c.key }
  local wanted, held = stream_of(want), stream_of(have)
  if not c.is_unchanged then compare_entries(c, wanted, held) end
  compare_counters(c, wanted, held)
  compare_groups(c, wanted)
end
