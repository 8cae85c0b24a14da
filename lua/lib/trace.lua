-- flotilla: lib/trace.lua
--
-- The trace of a call as text, for `flotilla call --trace`, the console and specs. The runtime makes the table:
-- runtime/txn/draft_trace.c its reads and writes, runtime/script/app/trace.c what Lua has done, and
-- runtime/node/procedure/trace.c the rest.

local keys = require 'flotilla.keys'

---@class kv.TraceRead a key, or a range. A long key is cut
---@field key? string
---@field value? string the beginning of what the key had before the call; nil: it was absent
---@field bytes? integer of the whole value
---@field json? string if the value is a map in MessagePack: its beginning as JSON
---@field json_bytes? integer of the whole JSON
---@field is_unknown? true the call has ended before it got the key's row, or has only read its own write
---@field from? string
---@field to? string nil: the range has no end
---@field rows? integer nil: too many to keep

---@class kv.TraceWrite all that the call has done to one key
---@field key string
---@field value? string its beginning
---@field bytes? integer
---@field json? string
---@field json_bytes? integer
---@field deletes? true
---@field ttl_ms? integer
---@field lease? string
---@field timer? string its procedure
---@field delay_ms? integer of the timer
---@field cancels? true the key's timer

---@class kv.TraceAttempt one run of the procedure
---@field at_ms number since the call has arrived
---@field ms number
---@field is_alone boolean else it ran in a batch
---@field again? string why another one has followed: a name in AGAIN
---@field key? string that was locked

---@class kv.Trace
---@field procedure string
---@field code string such as 'OK' or 'CALL_FAILED'
---@field is_dry_run boolean
---@field log string[]
---@field warnings string[]
---@field stack string[] of an error, the innermost function first
---@field reads kv.TraceRead[] the first ones, in the order of the call
---@field read_count integer of all
---@field writes kv.TraceWrite[]
---@field write_count integer
---@field budget table<string, { used: integer, max: integer }>
---@field store? integer this and the following fields need a cluster
---@field ms? number
---@field regions? { id: integer, leader: integer, is_read: true?, is_written: true? }[]
---@field attempts? kv.TraceAttempt[]
---@field attempt_count? integer

local trace = {}

local BUDGETS = { 'instructions', 'memory_bytes', 'rows', 'writes', 'write_bytes' }
local AGAIN = {
  regions = 'it needs keys of other regions', large = 'it is too large for a batch', snapshot = 'it needs a snapshot',
  locked = 'a transaction has locked', reserved = 'another call goes first', home = 'its first key is not its home',
  conflict = 'what it had read has changed', waits = 'it waited in tx:wait()', other = 'it had to begin again',
}

---@param count number
---@param noun string
---@return string
local function counted(count, noun) return ('%d %s%s'):format(count, noun, count == 1 and '' or 's') end

---@param char string
---@return string
local function escape(char) return ('\\x%02x'):format(char:byte()) end

---@param item kv.TraceRead|kv.TraceWrite
---@return string
local function value_text(item)
  local rest = ('... (%d bytes)'):format(item.bytes)
  if item.json then return item.json:gsub('[%c\128-\255]', escape) .. (item.json_bytes > #item.json and rest or '') end
  return "'" .. item.value:gsub("[%c'\\\128-\255]", escape) .. "'" .. (item.bytes > #item.value and rest or '')
end

---@param read kv.TraceRead
---@return string
local function read_text(read)
  if read.is_unknown then return keys.text(read.key) .. ' was not fetched' end
  if read.key then return keys.text(read.key) .. (read.value and ' = ' .. value_text(read) or ' is absent') end
  local rows = read.rows and counted(read.rows, 'row') or 'many rows'
  return ('%s to %s: %s'):format(keys.text(read.from), read.to and keys.text(read.to) or 'the end', rows)
end

---@param write kv.TraceWrite
---@return string
local function write_text(write)
  local facts = { write.value and '= ' .. value_text(write) or write.deletes and 'is deleted' or nil }
  facts[#facts + 1] = write.ttl_ms and ('expires in %d ms'):format(write.ttl_ms)
  facts[#facts + 1] = write.lease and 'has the lease ' .. keys.text(write.lease)
  facts[#facts + 1] = write.timer and ('calls %s in %d ms'):format(write.timer, write.delay_ms)
  facts[#facts + 1] = write.cancels and 'has no timer'
  return keys.text(write.key) .. ' ' .. table.concat(facts, ', ')
end

---@param region table
---@return string
local function region_text(region)
  local use = region.is_read and region.is_written and 'read and written' or region.is_read and 'read' or 'written'
  return ('%s, led by store %s: %s'):format(tostring(region.id), tostring(region.leader), use)
end

---@param attempt kv.TraceAttempt
---@return string
local function attempt_text(attempt)
  local text = ('at %.2f ms, for %.2f ms, %s'):format(attempt.at_ms, attempt.ms, attempt.is_alone and 'alone' or 'in a batch')
  local again = attempt.again and ': ' .. (AGAIN[attempt.again] or attempt.again) or ''
  return text .. again .. (attempt.key and ' ' .. keys.text(attempt.key) or '')
end

---@param t kv.Trace
---@return string
local function title(t)
  local where = t.store and (' in %.2f ms on store %s'):format(t.ms, tostring(t.store)) or ''
  local effect = t.is_dry_run and '; a dry run, so nothing was written' or t.code ~= 'OK' and '; nothing was written' or ''
  return ('%s: %s%s%s'):format(t.procedure, t.code, where, effect)
end

--- Returns the lines of a trace, without a line end after the last.
---@param t kv.Trace
---@return string
function trace.text(t)
  local lines = { title(t) }
  local function section(label, items, text_of, count)
    items = items or {}
    for _, item in ipairs(items) do lines[#lines + 1] = ('  %-8s %s'):format(label, text_of(item)) end
    if count and count > #items then lines[#lines + 1] = ('  %-8s and %d more'):format(label, count - #items) end
  end
  local function budget_text(name) return ('%s: %d of %d'):format(name, t.budget[name].used, t.budget[name].max) end
  section('log', t.log, tostring)
  section('read', t.reads, read_text, t.read_count)
  section('write', t.writes, write_text, t.write_count)
  section('region', t.regions, region_text)
  section('attempt', t.attempts, attempt_text, t.attempt_count)
  section('budget', t.budget and BUDGETS, budget_text)
  section('stack', t.stack, tostring)
  for _, warning in ipairs(t.warnings or {}) do lines[#lines + 1] = warning end
  return table.concat(lines, '\n')
end

return trace
