-- flotilla: redis/stage.lua
-- Replaces a key with more rows than one call can write.
--
--   call 1: rows of a new generation     call 2: more of them     ...     last call: the rest, and the head
--
-- Nobody sees the rows before the head names their generation, so the command takes effect in its last call. The command
-- runs anew in each call, and a fingerprint shows whether the rows written so far are still right. If the client goes
-- away, the generation's timer removes them.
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
local REWRITE_MAX = 50000 -- elements; each step reads them all again
local ABANDONED_MS = 60 * 1000
local ATTEMPTS = 3

---@class redis.Stage
---@field head redis.Head
---@field position string how far the rows are written; empty: none are
---@field attempt integer

--- Takes up the generation of the call before, if its rows are all there and still right.
---@param call redis.Call
---@param head redis.Head a new one
---@param fingerprint fun(position: string): string
---@return redis.Stage
local function begin(call, head, fingerprint)
  if not call.resumed then return { head = head, position = '', attempt = 1 } end
  local generation, position, earlier, attempt = unpack(call.resumed)
  local marker = heads.marker(head.row, generation)
  if call.tx:get(marker) and fingerprint(position) == earlier then
    call.tx:delete(marker)
    head.generation, head.prefix = generation, marker .. ':'
    return { head = head, position = position, attempt = tonumber(attempt) }
  end
  if tonumber(attempt) == ATTEMPTS then
    resp.fail 'TRYAGAIN the result is too large for one step, and its source keeps changing: pause the writes to it'
  end
  return { head = head, position = '', attempt = tonumber(attempt) + 1 }
end

---@param call redis.Call
---@param args string[]
---@param staged redis.Stage
---@param position string
---@param fingerprint string
---@return nil, redis.More
local function continue_later(call, args, staged, position, fingerprint)
  local head = staged.head
  call.tx:put(heads.marker(head.row, head.generation), '')
  heads.reclaim_in(call, head, ABANDONED_MS)
  return commands.resume(args, head.generation, position, fingerprint, tostring(staged.attempt))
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
  local function fingerprint(position)
    local count = math.min(tonumber(position) or 0, #suffixes)
    local parts = {}
    for i = 1, count do parts[i] = #suffixes[i] .. ' ' .. #values[i] .. ' ' .. suffixes[i] .. values[i] end
    return count .. native.digest(table.concat(parts))
  end
  local staged = begin(call, head, fingerprint)
  local written, bytes = tonumber(staged.position) or 0, 0
  for i = written + 1, #suffixes do
    bytes = bytes + #head.prefix + #suffixes[i] + #values[i]
    if not call.is_atomic and i > written + 1 and (i > written + STEP_ROWS or bytes > STEP_BYTES) then
      return continue_later(call, args, staged, tostring(i - 1), fingerprint(i - 1))
    end
    call.tx:put(head.prefix .. suffixes[i], values[i])
  end
  heads.replace(call, heads.find(call, key), head)
  return reply
end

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
  local function fingerprint() return heads.token(call, source.row) end
  head.expires, head.count, head.extra = source.expires, source.count, source.extra
  local staged = begin(call, head, fingerprint)
  -- Each row of the copy is longer by this much, which the page must leave room for.
  local limit = math.min(STEP_ROWS, math.floor(STEP_BYTES / 4 / #head.prefix))
  local position = staged.position
  while true do
    local page, is_last = rows.page(tx, { prefix = source.prefix, from = source.prefix .. position }, limit)
    for _, row in ipairs(page) do tx:put(head.prefix .. row.key:sub(#source.prefix + 1), row.value) end
    if is_last then break end
    position = page[#page].key:sub(#source.prefix + 1) .. '\0'
    if not call.is_atomic then return continue_later(call, args, staged, position, fingerprint()) end
  end
  heads.replace(call, heads.find(call, key), head)
  if heads.garbage[head.type] then heads.reclaim_in(call, head, 0) end -- that was copied too
  return true
end

return stage
