-- flotilla: redis/stage.lua
-- Replaces a key with more rows than one call can write.
--
--   call 1: rows of a new generation     call 2: more of them     ...     last call: the rest, and the head
--
-- Nobody sees the rows before the head names their generation, so the command takes effect in its last call. There it
-- runs anew, and a fingerprint shows whether the rows of the earlier calls are still right. If the client goes away, the
-- generation's timer removes them.
--
-- In MULTI or a script there is only one call, and its limits apply.
local commands = require 'redis.commands'
local heads = require 'redis.heads'
local native = require 'redis.native'
local resp = require 'redis.resp'
local rows = require 'redis.rows'

local stage = {}

local STEP_ROWS, STEP_BYTES = 4000, 700 * 1024
local CALL_ROWS, CALL_BYTES = 9000, 900 * 1024 -- a call cannot write many more
local REWRITE_MAX = 100000 -- elements; one call has to read them all
local GENERATION_BYTES = 32 -- about
local ABANDONED_MS = 60 * 1000
local ATTEMPTS = 3
local CARRY_BYTES = 6 * 1024 * 1024 -- of an unfinished command, with the rows that it brings for its next calls

---@class redis.Stage
---@field head redis.Head
---@field position string how far the rows are written; empty: none are
---@field fingerprint string of these rows
---@field attempt integer

--- Takes up the generation of the call before, if its rows are all there and may still be right.
---@param call redis.Call
---@param head redis.Head a new one
---@param is_right fun(position: string, fingerprint: string): boolean
---@return redis.Stage
local function begin(call, head, is_right)
  if not call.resumed then return { head = head, position = '', fingerprint = '', attempt = 1 } end
  local generation, position, fingerprint, attempt = unpack(call.resumed)
  local marker = heads.marker(head.row, generation)
  if call.tx:get(marker) and is_right(position, fingerprint) then
    call.tx:delete(marker)
    head.generation, head.prefix = generation, marker .. ':'
    return { head = head, position = position, fingerprint = fingerprint, attempt = tonumber(attempt) }
  end
  if tonumber(attempt) == ATTEMPTS then
    resp.fail 'TRYAGAIN the result is too large for one step, and its source keeps changing: pause the writes to it'
  end
  return { head = head, position = '', fingerprint = '', attempt = tonumber(attempt) + 1 }
end

---@param call redis.Call
---@param args string[]
---@param staged redis.Stage
---@return nil, redis.More
local function continue_later(call, args, staged)
  local head = staged.head
  call.tx:put(heads.marker(head.row, head.generation), '')
  heads.reclaim_in(call, head, ABANDONED_MS)
  return commands.resume(args, head.generation, staged.position, staged.fingerprint, tostring(staged.attempt))
end

--- Whether a command had better store the whole collection anew, because one call cannot write its change.
---@param call redis.Call
---@param head redis.Head
---@param row_count integer that the change writes or deletes
---@param bytes integer of these rows, without the head's prefix
---@param kept integer how many elements the collection will have, at most
---@return boolean
function stage.is_needed(call, head, row_count, bytes, kept)
  if row_count <= CALL_ROWS and bytes + row_count * #head.prefix <= CALL_BYTES then return false end
  return kept <= (call.is_atomic and row_count / 4 or REWRITE_MAX)
end

-- ---- Rows that a command has computed ----

--- Divides rows among calls. Returns the rows of each call but the last as one text, and the first row of the last one.
---@param head redis.Head
---@param suffixes string[]
---@param values string[]
---@return string[] batches
---@return integer rest
local function divide(head, suffixes, values)
  local batches, first, bytes = {}, 1, 0
  for i = 1, #suffixes do
    local size = #head.row + GENERATION_BYTES + #suffixes[i] + #values[i]
    if i > first and (i - first == STEP_ROWS or bytes + size > STEP_BYTES) then
      local parts = {}
      for j = first, i - 1 do parts[#parts + 1] = #suffixes[j] .. ' ' .. #values[j] .. ' ' .. suffixes[j] .. values[j] end
      batches[#batches + 1], first, bytes = table.concat(parts), i, 0
    end
    bytes = bytes + size
  end
  return batches, first
end

---@param tx flotilla.Tx
---@param prefix string
---@param batch string
local function write_batch(tx, prefix, batch)
  local at = 1
  while at <= #batch do
    local suffix_bytes, value_bytes, suffix_at = batch:match('^(%d+) (%d+) ()', at)
    local value_at = suffix_at + suffix_bytes
    at = value_at + value_bytes
    tx:put(prefix .. batch:sub(suffix_at, value_at - 1), batch:sub(value_at, at - 1))
  end
end

-- `.batches row generation count batch ... command ...` writes one batch in each call, and then becomes the command. That
-- spares computing all rows in each call.
commands.group 'generic'('.batches', { arity = -6, flags = '', keys = {} }, function(call, args)
  local row, generation, count = args[2], args[3], tonumber(args[4])
  local marker, again = heads.marker(row, generation), { '.batches', row, generation, tostring(count - 1) }
  if call.tx:get(marker) then
    write_batch(call.tx, marker .. ':', args[5])
    local head = { row = row, generation = generation, prefix = marker .. ':' }
    heads.reclaim_in(call, head, ABANDONED_MS)
  end
  if count == 1 then again = {} end
  for i = 6, #args do again[#again + 1] = args[i] end
  return nil, { again = again }
end)

--- Writes the next batch, and leaves as many as the command can carry to `.batches`.
---@param call redis.Call
---@param args string[]
---@param staged redis.Stage
---@param batches string[]
---@return nil, redis.More
local function write_batches(call, args, staged, batches)
  local head, first, bytes = staged.head, (tonumber(staged.position) or 0) + 1, 0
  for i = 1, #args do bytes = bytes + #args[i] end
  write_batch(call.tx, head.prefix, batches[first])
  local again, last = { '.batches', head.row, head.generation, '' }, first
  while batches[last + 1] and bytes + #batches[last + 1] <= CARRY_BYTES do
    last, bytes, again[#again + 1] = last + 1, bytes + #batches[last + 1], batches[last + 1]
  end
  for i = first, last do staged.fingerprint = native.digest(staged.fingerprint .. batches[i]) end
  staged.position, again[4] = tostring(last), tostring(last - first)
  local _, more = continue_later(call, args, staged)
  if last == first then return nil, more end
  for _, text in ipairs(more.again) do again[#again + 1] = text end
  return nil, { again = again }
end

--- Replaces a key of any type with a new head and its rows. The command must not have written anything.
---@param call redis.Call
---@param args string[]
---@param key string
---@param head redis.Head from heads.new(), complete. An empty one deletes the key
---@param suffixes string[] of the rows, after the head's prefix
---@param values string[]
---@param reply string
---@return string?, redis.More?
function stage.store(call, args, key, head, suffixes, values, reply)
  local batches, rest = {}, 1
  if not call.is_atomic then batches, rest = divide(head, suffixes, values) end
  local staged = begin(call, head, function(position, fingerprint)
    if tonumber(position) ~= #batches then return tonumber(position) < #batches end -- only the last call has to know
    local expected = ''
    for _, batch in ipairs(batches) do expected = native.digest(expected .. batch) end
    return expected == fingerprint
  end)
  if (tonumber(staged.position) or 0) < #batches then return write_batches(call, args, staged, batches) end
  for i = rest, #suffixes do call.tx:put(head.prefix .. suffixes[i], values[i]) end
  heads.replace(call, heads.find(call, key), head)
  return reply
end

-- ---- Rows of another key ----

--- Replaces a key with a copy of a collection. The command must not have written anything.
---@param call redis.Call
---@param args string[]
---@param source redis.Head
---@param key string
---@return boolean? is_done if not, the command returns both results
---@return redis.More?
function stage.copy(call, args, source, key)
  -- The source's version is its fingerprint, and is not known before the end of a call that has written it.
  if not call.is_first and not call.is_atomic then return nil end
  local tx, head = call.tx, heads.new(call, key, source.type)
  head.expires, head.count, head.extra = source.expires, source.count, source.extra
  local staged = begin(call, head, function(_, token) return token == heads.token(call, source.row) end)
  -- Each row of the copy is longer by this much, which the page must leave room for.
  local limit = math.min(STEP_ROWS, math.floor(STEP_BYTES / 4 / #head.prefix))
  staged.fingerprint = heads.token(call, source.row)
  while true do
    local page, is_last = rows.page(tx, { prefix = source.prefix, from = source.prefix .. staged.position }, limit)
    for _, row in ipairs(page) do tx:put(head.prefix .. row.key:sub(#source.prefix + 1), row.value) end
    if is_last then break end
    staged.position = page[#page].key:sub(#source.prefix + 1) .. '\0'
    if not call.is_atomic then return continue_later(call, args, staged) end
  end
  heads.replace(call, heads.find(call, key), head)
  if heads.garbage[head.type] then heads.reclaim_in(call, head, 0) end -- that was copied too
  return true
end

return stage
