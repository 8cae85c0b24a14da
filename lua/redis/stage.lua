-- flotilla: redis/stage.lua
-- Replaces a key with more rows than one call can write.
--
--   call 1: rows of a new generation     call 2: more of them     ...     last call: the rest, and the head
--
-- Nobody sees the rows before the head names their generation, so the command takes effect in its last call. There it
-- runs anew, and a fingerprint shows whether the rows of the earlier calls are still right. If the client goes away, the
-- generation's timer removes them.
--
-- That is slow, and fails if the source keeps changing. So a command first just writes its change, and comes here only
-- when that has proved too large. In MULTI or a script there is only one call, and its limits apply.
local commands = require 'redis.commands'
local deadlines = require 'redis.deadlines'
local heads = require 'redis.heads'
local native = require 'redis.native'
local resp = require 'redis.resp'
local rows = require 'redis.rows'
local values = require 'redis.values'

local stage = {}

local REWRITE_MAX = 100000 -- elements; one call has to hold them all
local MANY_ROWS, MANY_OF_LIST, MANY_BYTES = 9000, 4000, 900 * 1024 -- see stage.survivors()
local SURVIVORS_BYTES = 2 * 1024 * 1024
local GENERATION_BYTES = 32 -- about
local ABANDONED_MS, SIMULATED_ABANDONED_MS = 60 * 1000, 2000
local ATTEMPTS = 3
local CARRY_BYTES = 6 * 1024 * 1024 -- of an unfinished command, with the rows that it brings for its next calls
local NOT_BEGUN = { '0', '', '', '0' } -- `call.resumed` before the first attempt

---@class redis.Session
---@field step_rows? integer only in simulations, where small keys take steps too

---@class redis.Stage
---@field head redis.Head
---@field position string how far the rows are written; empty: none are
---@field fingerprint string of these rows
---@field attempt integer

--- Puts off the timer that removes a staged generation.
---@param call redis.Call
---@param head redis.Head
local function keep(call, head) heads.reclaim_in(call, head, call.session.step_rows and SIMULATED_ABANDONED_MS or ABANDONED_MS) end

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
  keep(call, head)
  return commands.resume(args, head.generation, staged.position, staged.fingerprint, tostring(staged.attempt))
end

--- Whether the running command has proved too large for one call, and must store its whole key with stage.store(). If
--- not, it writes its change. Should that be too large, commands.execute() undoes it, and begins the command anew.
---@param call redis.Call
---@param count? integer at most so many elements will the key have. Very many cannot be stored anew
---@return boolean
function stage.is_needed(call, count)
  if call.resumed then return true end
  if not call.is_first or call.is_atomic or (count or 0) > REWRITE_MAX then return false end
  call.fallback = NOT_BEGUN
  if call.session.step_rows then error { code = 'TOO_LARGE' } end
  return false
end

--- For a command that removes elements: returns the others, if it must store those instead. In MULTI or a script nothing
--- can be undone, so there it does that if they are few and small, and the removed ones many.
---@generic T
---@param call redis.Call
---@param head redis.Head
---@param row_count integer that removing writes
---@param bytes integer of these rows, without the head's prefix
---@param kept integer at most so many elements stay
---@param read_others fun(): T[], integer also returns their bytes
---@return T[]?
function stage.survivors(call, head, row_count, bytes, kept, read_others)
  local is_list = head.type == 'list' -- which has only one row for each element
  if stage.is_needed(call, not is_list and kept or nil) then return (read_others()) end
  local is_many = row_count > (is_list and MANY_OF_LIST or MANY_ROWS) or bytes + row_count * #head.prefix > MANY_BYTES
  if not (call.is_atomic and is_many and kept <= (is_list and row_count or row_count / 4)) or head.large then return nil end
  local others, other_bytes = read_others()
  return other_bytes <= SURVIVORS_BYTES and others or nil
end

--- Returns how much a step writes. The rest of a call's limits is for what each row costs besides its bytes.
---@param call redis.Call
---@return integer rows
---@return integer bytes
local function step_size(call)
  local rows_max, bytes_max = native.limits()
  return call.session.step_rows or math.floor(rows_max / 3), math.floor(bytes_max / 3)
end

-- ---- Rows that a command has computed ----

--- Divides rows among calls. Returns the rows of each call but the last as one text, and the first row of the last one.
---@param call redis.Call
---@param head redis.Head
---@param suffixes string[]
---@param texts string[] their values
---@return string[] batches
---@return integer rest
local function divide(call, head, suffixes, texts)
  local batches, first, bytes, step_rows, step_bytes = {}, 1, 0, step_size(call)
  for i = 1, #suffixes do
    local size = #head.row + GENERATION_BYTES + #suffixes[i] + #texts[i]
    if i > first and (i - first == step_rows or bytes + size > step_bytes) then
      local parts = {}
      for j = first, i - 1 do parts[#parts + 1] = #suffixes[j] .. ' ' .. #texts[j] .. ' ' .. suffixes[j] .. texts[j] end
      batches[#batches + 1], first, bytes = table.concat(parts), i, 0
    end
    bytes = bytes + size
  end
  return batches, first
end

---@param call redis.Call
---@param head redis.Head
---@param batch string
local function write_batch(call, head, batch)
  local at = 1
  while at <= #batch do
    local suffix_bytes, value_bytes, suffix_at = batch:match('^(%d+) (%d+) ()', at)
    local value_at = suffix_at + suffix_bytes
    at = value_at + value_bytes
    values.put(call, head, head.prefix .. batch:sub(suffix_at, value_at - 1), batch:sub(value_at, at - 1))
  end
end

-- `.batches row generation count batch ... command ...` writes one batch in each call, and then becomes the command. That
-- spares computing all rows in each call.
commands.group 'generic'('.batches', { arity = -6, flags = '', keys = {} }, function(call, args)
  local row, generation, count = args[2], args[3], tonumber(args[4])
  local marker, again = heads.marker(row, generation), { '.batches', row, generation, tostring(count - 1) }
  if call.tx:get(marker) then
    local head = { row = row, generation = generation, prefix = marker .. ':' }
    write_batch(call, head, args[5])
    keep(call, head)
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
  native.exempt(false) -- a large copy takes space, even if its command removes elements
  write_batch(call, head, batches[first])
  local again, last = { '.batches', head.row, head.generation, '' }, first
  while batches[last + 1] and bytes + #batches[last + 1] <= CARRY_BYTES do
    last, bytes, again[#again + 1] = last + 1, bytes + #batches[last + 1], batches[last + 1]
  end
  for i = first, last do staged.fingerprint = native.digest(staged.fingerprint .. native.digest(batches[i])) end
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
---@param texts string[] their values
---@param reply redis.Reply
---@return redis.Reply?, redis.More?
function stage.store(call, args, key, head, suffixes, texts, reply)
  local batches, rest = {}, 1
  if stage.is_needed(call) then batches, rest = divide(call, head, suffixes, texts) end
  local staged = begin(call, head, function(position, fingerprint)
    if tonumber(position) ~= #batches then return tonumber(position) < #batches end -- only the last call has to know
    local expected = ''
    for _, batch in ipairs(batches) do expected = native.digest(expected .. native.digest(batch)) end
    return expected == fingerprint
  end)
  if (tonumber(staged.position) or 0) < #batches then return write_batches(call, args, staged, batches) end
  for i = 1, rest - 1 do
    if #texts[i] > values.WHOLE_MAX then head.large = (head.large or 0) + 1 end -- the earlier calls have written it
  end
  for i = rest, #suffixes do values.put(call, head, head.prefix .. suffixes[i], texts[i]) end
  heads.replace(call, heads.find(call, key), head)
  return reply
end

-- ---- Rows of another key ----

--- For a type with rows that change without a write of the head, and so cannot be copied in steps: returns the row from
--- which on the copy leaves them out, or nil. It sees to it that the copy gets its own.
---@type table<redis.Type, fun(call: redis.Call, source: redis.Head, copy: redis.Head): string?>
stage.leave_out = {}

--- Copies rows, until there are no more, or the next one does not fit.
---@param call redis.Call
---@param source redis.Head
---@param staged { head: redis.Head, position: string }
---@param rows_max number
---@param bytes_max number
---@return boolean is_done
local function copy_rows(call, source, staged, rows_max, bytes_max)
  local head, count, bytes = staged.head, 0, 0
  local to = stage.leave_out[head.type] and stage.leave_out[head.type](call, source, head)
  for row in rows.each(call.tx, { prefix = source.prefix, from = source.prefix .. staged.position, to = to }) do
    local suffix = row.key:sub(#source.prefix + 1)
    count, bytes = count + 1, bytes + #head.prefix + #suffix + values.length(call, source, row.key, row.value)
    if count > 1 and (count > rows_max or bytes > bytes_max) then
      staged.position = suffix
      return false
    end
    values.put(call, head, head.prefix .. suffix, values.read(call, source, row.key, row.value))
  end
  return true
end

--- Like copy_rows(), for a hash with deadlines. The position begins with `f` among its fields, and `d` among those.
---@param call redis.Call
---@param source redis.Head
---@param staged redis.Stage
---@param rows_max number
---@param bytes_max number
---@return boolean is_done
local function copy_with_deadlines(call, source, staged, rows_max, bytes_max)
  deadlines.advance(call, source)
  local letter = staged.position:sub(1, 1) == 'd' and 'd' or 'f'
  local part = { head = staged.head, position = staged.position:sub(2) }
  if letter == 'f' and copy_rows(call, source, part, rows_max / 2, bytes_max / 2) then letter, part.position = 'd', '' end
  part.head = deadlines.rows_of(staged.head)
  if letter == 'd' and copy_rows(call, deadlines.rows_of(source), part, rows_max / 2, bytes_max / 2) then return true end
  staged.position = letter .. part.position
  return false
end

--- Replaces a key with a copy of a collection. The command must not have written anything.
---@param call redis.Call
---@param args string[]
---@param source redis.Head
---@param key string
---@return boolean? is_done if not, the command returns both results
---@return redis.More?
function stage.copy(call, args, source, key)
  local head = heads.new(call, key, source.type)
  local staged = begin(call, head, function(_, token) return token == heads.token(call, source.row) end)
  local copy = deadlines.exist(source) and copy_with_deadlines or copy_rows
  if not stage.is_needed(call) then
    copy(call, source, staged, math.huge, math.huge)
  elseif not copy(call, source, staged, step_size(call)) then
    staged.fingerprint = heads.token(call, source.row)
    return continue_later(call, args, staged)
  end
  head.expires, head.count, head.extra, head.large = source.expires, source.count, source.extra, source.large
  heads.replace(call, heads.find(call, key), head)
  if heads.garbage[head.type] then heads.reclaim_in(call, head, 0) end -- that was copied too
  return true
end

return stage
