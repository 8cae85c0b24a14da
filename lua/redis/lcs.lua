-- flotilla: redis/lcs.lua
-- LCS: the longest common subsequence of two strings.
local heads = require 'redis.heads'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local texts = require 'redis.texts'
local command = require('redis.commands').group 'string'

local byte = string.byte

local CELLS_MAX = 1000000 -- of the table, which has to fit into the memory of a call

--- Returns the list whose [i * (#b + 1) + j] is the length of the answer for the first i bytes of `a` and the first j of `b`.
---@param a string
---@param b string
---@return integer[]
local function lengths_of(a, b)
  local codes, lengths, width = {}, { [0] = 0 }, #b + 1
  for j = 1, #b do codes[j], lengths[j] = byte(b, j), 0 end
  for i = 1, #a do
    local line, above, code = i * width, (i - 1) * width, byte(a, i)
    lengths[line] = 0
    for j = 1, #b do
      local up, left = lengths[above + j], lengths[line + j - 1]
      lengths[line + j] = code == codes[j] and lengths[above + j - 1] + 1 or up > left and up or left
    end
  end
  return lengths
end

--- Returns the runs of bytes that make up the answer, the last one first. Their offsets count from 0.
---@param a string
---@param b string
---@return { a: integer, b: integer, length: integer }[]
local function runs_of(a, b)
  if a == '' or b == '' then return {} end -- the other one may have any length
  local lengths, runs, i, j, width = lengths_of(a, b), {}, #a, #b, #b + 1
  while i > 0 and j > 0 do
    if byte(a, i) == byte(b, j) then
      local run = runs[#runs]
      if not run or run.a ~= i or run.b ~= j then run = { length = 0 } end
      if run.length == 0 then runs[#runs + 1] = run end
      i, j = i - 1, j - 1
      run.a, run.b, run.length = i, j, run.length + 1
    elseif lengths[(i - 1) * width + j] > lengths[i * width + j - 1] then
      i = i - 1
    else
      j = j - 1
    end
  end
  return runs
end

---@param args string[]
---@return { len?: boolean, idx?: boolean, withmatchlen?: boolean, minmatchlen?: integer }
local function read_options(args)
  local options, i = {}, 4
  while args[i] do
    local word = args[i]:lower()
    if word == 'minmatchlen' and args[i + 1] then
      options.minmatchlen, i = parse.integer(args[i + 1]), i + 1
    elseif word == 'len' or word == 'idx' or word == 'withmatchlen' then
      options[word] = true
    else
      resp.fail(parse.SYNTAX)
    end
    i = i + 1
  end
  if options.len and options.idx then resp.fail 'ERR If you want both the length and indexes, please just use IDX.' end
  return options
end

---@param call redis.Call
---@param key string
---@return string
local function read(call, key)
  local head = heads.find(call, key)
  if head and head.type ~= 'string' then resp.fail 'ERR The specified keys must contain string values' end
  return head and texts.read(call, head) or ''
end

command('lcs', { arity = -3, flags = 'readonly', keys = { 1, 2, 1 } }, function(call, args)
  local a, b, options = read(call, args[2]), read(call, args[3]), read_options(args)
  if #a * #b > CELLS_MAX then resp.fail(('ERR the product of the lengths of the strings is above %d'):format(CELLS_MAX)) end
  local runs, parts, matches = runs_of(a, b), {}, {}
  for i, run in ipairs(runs) do
    local function span(first) return resp.array { resp.integer(first), resp.integer(first + run.length - 1) } end
    parts[i] = a:sub(run.a + 1, run.a + run.length):reverse()
    if run.length >= (options.minmatchlen or 0) then
      matches[#matches + 1] = resp.array { span(run.a), span(run.b), options.withmatchlen and resp.integer(run.length) or nil }
    end
  end
  local common = table.concat(parts):reverse()
  if options.idx then return call.resp.map { resp.bulk 'matches', resp.array(matches), resp.bulk 'len', resp.integer(#common) } end
  return options.len and resp.integer(#common) or resp.bulk(common)
end)

return {}
