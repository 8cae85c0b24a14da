-- flotilla: redis/elements.lua
-- What hashes, sets and sorted sets share: each has rows that are named by a field or member.
local cursors = require 'redis.cursors'
local native = require 'redis.native'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local rows = require 'redis.rows'

local random, sub = math.random, string.sub

local NAME_MAX = 256
local ROWS_AT_ONCE = 4096
local SAMPLE_ALL = 128 -- a collection of this size is read whole for a sample, which makes that uniform
local SAMPLE_RUNS = 16 -- a larger one gives runs of neighbours, from so many random places

local elements = { NAME_MAX = NAME_MAX }

--- Returns what stands for a member in the key of its row. If that is longer than NAME_MAX, it ends with a hash, and the
--- row's value must have the member.
---@param member string
---@return string
function elements.name(member)
  if #member <= NAME_MAX then return member end
  return sub(member, 1, NAME_MAX) .. native.digest(member)
end

--- Reads the rows of many members. Those of another region are fetched together, and not with a round trip each.
---@param tx flotilla.Tx
---@param prefix string of the rows, before the names
---@param args string[]
---@param first integer the index of the first member
---@param step integer
---@return (string|false)[] stored for each member
function elements.get_all(tx, prefix, args, first, step)
  local stored, wanted = {}, {}
  for i = first, #args, step do
    wanted[#wanted + 1] = prefix .. elements.name(args[i])
    if #wanted == ROWS_AT_ONCE or not args[i + step] then
      local found = tx:get_many(wanted)
      for k = 1, #wanted do stored[#stored + 1] = found[wanted[k]] or false end
      wanted = {}
    end
  end
  return stored
end

--- Saves those round trips for a command that reads and changes one member after the other.
---@param tx flotilla.Tx
---@param prefix string
---@param args string[]
---@param first integer
---@param step integer
function elements.prefetch(tx, prefix, args, first, step)
  if args[first + step] and not tx:is_near(prefix) then elements.get_all(tx, prefix, args, first, step) end
end

--- HSCAN, SSCAN and ZSCAN.
---@param call redis.Call
---@param args string[]
---@param head? redis.Head
---@param prefix? string of the rows, before the names
---@param decode fun(name: string, value: string, scan: redis.Scan): string?, string? returns the member (nil: hidden), and what follows it
---@param all? flotilla.TxRow[] of a packed collection, which is one page whatever the cursor
---@return redis.Reply
function elements.scan(call, args, head, prefix, decode, all)
  cursors.check(args[3], call.cannot_write)
  if not head then return cursors.reply(call, '', nil, {}) end
  local scan, place, found = cursors.options(args, 4), head.row .. '~', {}
  local range = { prefix = prefix .. sub(scan.prefix, 1, NAME_MAX), from = prefix .. cursors.position(call, place, args[3]) }
  local page, is_last, bytes = all or {}, true, 0
  if not all then page, is_last = rows.page(call.tx, range, scan.count) end
  for i, row in ipairs(page) do
    local name = sub(row.key, #prefix + 1)
    local member, value = decode(name, row.value, scan)
    bytes = bytes + #(member or '') + #(value or '')
    if bytes > resp.FULL_BYTES and i > 1 then return cursors.reply(call, place, name, found) end
    if member and scan.matches(member) then
      found[#found + 1] = member
      found[#found + 1] = value
    end
  end
  return cursors.reply(call, place, not is_last and sub(page[#page].key, #prefix + 1) .. '\0' or nil, found)
end

--- Moves `count` random items to the front of a list, and drops the others.
---@param list any[]
---@param count integer
---@return any[]
local function draw(list, count)
  local length = #list
  for i = 1, math.min(count, length) do
    local other = random(i, length)
    list[i], list[other] = list[other], list[i]
  end
  for i = length, count + 1, -1 do list[i] = nil end
  return list
end

---@param tx flotilla.Tx
---@param prefix string
---@param count integer much less than there are rows
---@param pick? fun(): string
---@return flotilla.TxRow[]
local function sample_runs(tx, prefix, count, pick)
  local sample, is_taken = {}, {}
  local function take(from, goal)
    for row in rows.each(tx, { prefix = prefix, from = from }, count) do
      if #sample == goal then return end
      if not is_taken[row.key] then sample[#sample + 1], is_taken[row.key] = row, true end
    end
  end
  local runs = math.min(count, SAMPLE_RUNS)
  for run = 1, runs do take(pick and pick() or assert(rows.random(tx, prefix)).key, math.floor(count * run / runs)) end
  if #sample < count then take(prefix, count) end -- the last run has reached the end
  return sample
end

--- Returns random rows of a collection.
---@param call redis.Call
---@param head redis.Head
---@param prefix string of one row for each element
---@param count integer at most so many different rows; if negative, exactly so many, which may repeat
---@param pick? fun(): string returns one of these rows, each with the same chance
---@return flotilla.TxRow[]
function elements.sample(call, head, prefix, count, pick)
  local wanted = math.abs(count)
  if wanted == 0 then return {} end
  if head.count > SAMPLE_ALL and wanted * 4 < head.count then return draw(sample_runs(call.tx, prefix, wanted, pick), wanted) end
  local sample, by_rank, rank = {}, {}, 0
  if count > 0 then
    for i = 1, head.count do sample[i] = i end
    draw(sample, count)
  else
    for i = 1, wanted do sample[i] = random(head.count) end
  end
  for _, drawn in ipairs(sample) do by_rank[drawn] = true end
  for page in rows.pages(call.tx, { prefix = prefix }, head.count) do
    for i = 1, #page do
      if by_rank[rank + i] then by_rank[rank + i] = { key = page[i].key, value = page[i].value } end
    end
    rank = rank + #page
  end
  for i, drawn in ipairs(sample) do sample[i] = by_rank[drawn] end
  return sample
end

--- Like elements.sample(), for rows that are at hand.
---@param all flotilla.TxRow[] is changed
---@param count integer
---@return flotilla.TxRow[]
function elements.choose(all, count)
  if count >= 0 then return draw(all, count) end
  local sample = {}
  for i = 1, -count do sample[i] = all[random(#all)] end
  return sample
end

--- Reads `count [WORD]` of HRANDFIELD, SRANDMEMBER and ZRANDMEMBER.
---@param args string[]
---@param word? string in lower case
---@return integer count
---@return boolean has_word
function elements.random_count(args, word)
  local count, has_word = parse.negatable(args[3]), args[4] ~= nil
  if #args > 4 or has_word and args[4]:lower() ~= word then resp.fail(parse.SYNTAX) end
  if has_word and math.abs(count) >= 2 ^ 62 then resp.fail 'ERR value is out of range' end
  return count, has_word
end

return elements
