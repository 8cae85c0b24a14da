-- flotilla: redis/algebra.lua
-- Unions, intersections and differences, of sets and of sorted sets. To the latter, a set's members have the score 1.
local commands = require 'redis.commands'
local elements = require 'redis.elements'
local heads = require 'redis.heads'
local parse = require 'redis.parse'
local ranking = require 'redis.ranking'
local resp = require 'redis.resp'
local sets = require 'redis.sets'
local zsets = require 'redis.zsets'

local fail, lower = resp.fail, string.lower

local ROWS_PER_GET = 32 -- a scan of so many rows costs about as much as a get

---@class redis.Source
---@field head? redis.Head nil: the key is absent
---@field count integer
---@field weight number

---@alias redis.Scored { member: string, score: number, place?: string }
---@alias redis.Aggregate fun(a: number, b: number): number
---@alias redis.Operation fun(call: redis.Call, sources: redis.Source[], aggregate: redis.Aggregate): redis.Scored[]

---@param x number
---@return number x or 0 for NaN, which is what infinity times 0 gives
local function defined(x) return x == x and x or 0 end

---@type table<string, redis.Aggregate>
local AGGREGATES = {
  sum = function(a, b) return defined(a + b) end,
  min = function(a, b) return b < a and b or a end,
  max = function(a, b) return b > a and b or a end,
}

---@param call redis.Call
---@param source redis.Source
---@return redis.Scored[]
local function read(call, source)
  local head, list = source.head, {}
  if head and head.type == 'set' then
    for i, member in ipairs(sets.members(call, head)) do list[i] = { member = member, score = 1 } end
  elseif head then
    ranking.walk(call, ranking.of(head), {}, false, math.huge, function(element, i)
      list[i] = { member = element.member, score = ranking.decode(element.place) }
    end)
  end
  return list
end

--- Returns a function that gives the score of a member, or nil. A source is read whole unless it is much larger than the
--- number of questions.
---@param call redis.Call
---@param source redis.Source
---@param questions integer
---@return fun(member: string): number?
local function lookup(call, source, questions)
  local head = source.head
  if not head or source.count <= questions * ROWS_PER_GET then
    local scores = {}
    for _, one in ipairs(read(call, source)) do scores[one.member] = one.score end
    return function(member) return scores[member] end
  end
  return function(member)
    if head.type == 'set' then return sets.has(call, head, member) and 1 or nil end
    local code = ranking.code(call, head, member)
    return code and ranking.decode(code)
  end
end

--- Besides saving work, this is the order in which Redis adds scores, so sums are rounded alike.
---@param sources redis.Source[]
local function smallest_first(sources) table.sort(sources, function(a, b) return a.count < b.count end) end

---@type redis.Operation
local function union(call, sources, aggregate)
  local result, by_member = {}, {}
  smallest_first(sources)
  for _, source in ipairs(sources) do
    for _, one in ipairs(read(call, source)) do
      local score, known = defined(one.score * source.weight), by_member[one.member]
      if known then
        known.score = aggregate(known.score, score)
      else
        one.score, by_member[one.member], result[#result + 1] = score, one, one
      end
    end
  end
  return result
end

---@type redis.Operation
local function intersection(call, sources, aggregate)
  smallest_first(sources)
  local result = read(call, sources[1])
  for _, one in ipairs(result) do one.score = defined(one.score * sources[1].weight) end
  for i = 2, #sources do
    local score_of, kept = lookup(call, sources[i], #result), {}
    for _, one in ipairs(result) do
      local score = score_of(one.member)
      if score then one.score, kept[#kept + 1] = aggregate(one.score, score * sources[i].weight), one end
    end
    result = kept
  end
  return result
end

---@type redis.Operation
local function difference(call, sources)
  local result = read(call, sources[1])
  for i = 2, #sources do
    local score_of, kept = lookup(call, sources[i], #result), {}
    for _, one in ipairs(result) do
      if not score_of(one.member) then kept[#kept + 1] = one end
    end
    result = kept
  end
  return result
end

--- Finds the keys from args[first] to args[last].
---@param call redis.Call
---@param args string[]
---@param first integer
---@param last integer
---@param type 'set'|'zset' a set is accepted in any case
---@return redis.Source[]
local function find_sources(call, args, first, last, type)
  local sources = {}
  for i = first, last do
    local head = heads.find(call, args[i])
    if head and head.type ~= 'set' and head.type ~= type then fail(heads.WRONG_TYPE) end
    sources[#sources + 1] = { head = head, count = head and head.count or 0, weight = 1 }
  end
  return sources
end

---@param text string
---@return integer limit 0: none
local function parse_limit(text) return parse.at_least(text, 0, "ERR LIMIT can't be negative") end

---@param result redis.Scored[]
---@param limit integer
---@return string
local function cardinality(result, limit) return resp.integer(limit > 0 and math.min(#result, limit) or #result) end

-- Sets ----------------------------------------------------------------------------------------------------------------

local command = commands.group 'set'

---@param name string
---@param operation redis.Operation
local function declare_for_sets(name, operation)
  local function members(call, args, first)
    local list = {}
    for i, one in ipairs(operation(call, find_sources(call, args, first, #args, 'set'), AGGREGATES.sum)) do
      list[i] = one.member
    end
    return list
  end
  command(name, { arity = -2, flags = 'readonly', keys = { 1, -1, 1 } }, function(call, args)
    return call.resp.bulk_set(members(call, args, 2))
  end)
  command(name .. 'store', { arity = -3, flags = 'write denyoom', keys = { 1, -1, 1, written = 1 } }, function(call, args)
    local list = members(call, args, 3)
    return sets.store(call, args, args[2], list, resp.integer(#list))
  end)
end

declare_for_sets('sunion', union)
declare_for_sets('sinter', intersection)
declare_for_sets('sdiff', difference)

command('sintercard', { arity = -3, flags = 'readonly', keys = { count = 1 } }, function(call, args)
  local last, limit = 2 + parse.at_least(args[2], 1, 'ERR numkeys should be greater than 0'), 0
  if last > #args then fail "ERR Number of keys can't be greater than number of args" end
  for i = last + 1, #args, 2 do
    if lower(args[i]) ~= 'limit' or i == #args then fail(parse.SYNTAX) end
    limit = parse_limit(args[i + 1])
  end
  return cardinality(intersection(call, find_sources(call, args, 3, last, 'set'), AGGREGATES.sum), limit)
end)

-- Sorted sets ---------------------------------------------------------------------------------------------------------

command = commands.group 'sorted-set'

--- Reads the number of keys at args[at], the keys and the options, and combines the keys.
---@param call redis.Call
---@param args string[]
---@param at integer
---@param operation redis.Operation
---@param allowed table<string, boolean> options
---@return redis.Scored[]
---@return { withscores?: boolean, limit: integer }
local function combine(call, args, at, operation, allowed)
  local count = parse.integer(args[at])
  if count < 1 then fail(("ERR at least 1 input key is needed for '%s' command"):format(lower(args[1]))) end
  if at + count > #args then fail(parse.SYNTAX) end
  local sources, aggregate, options = find_sources(call, args, at + 1, at + count, 'zset'), AGGREGATES.sum, { limit = 0 }
  local i = at + count + 1
  while args[i] do
    local option = lower(args[i])
    local values = option == 'weights' and count or option == 'withscores' and 0 or 1
    if not allowed[option] or i + values > #args then fail(parse.SYNTAX) end
    if option == 'weights' then
      for k, source in ipairs(sources) do source.weight = parse.float(args[i + k], 'ERR weight value is not a float') end
    elseif option == 'aggregate' then
      aggregate = AGGREGATES[lower(args[i + 1])] or fail(parse.SYNTAX)
    elseif option == 'limit' then
      options.limit = parse_limit(args[i + 1])
    else
      options.withscores = true
    end
    i = i + 1 + values
  end
  return operation(call, sources, aggregate), options
end

---@param a redis.Scored
---@param b redis.Scored
---@return boolean
local function precedes(a, b) return a.score < b.score or a.score == b.score and a.member < b.member end

---@param name string
---@param operation redis.Operation
local function declare_for_zsets(name, operation)
  local weighs = operation ~= difference
  command(name, { arity = -3, flags = 'readonly', keys = { count = 1 } }, function(call, args)
    local result, options = combine(call, args, 2, operation, { weights = weighs, aggregate = weighs, withscores = true })
    table.sort(result, precedes)
    return zsets.reply(call, result, options.withscores and zsets.with_scores(call))
  end)
  local keys = { 1, 1, 1, count = 2, written = 1 }
  command(name .. 'store', { arity = -4, flags = 'write denyoom', keys = keys }, function(call, args)
    local result = combine(call, args, 3, operation, { weights = weighs, aggregate = weighs })
    for _, one in ipairs(result) do one.place = ranking.encode(one.score) .. elements.name(one.member) end
    return ranking.store(call, args, args[2], result, resp.integer(#result))
  end)
end

declare_for_zsets('zunion', union)
declare_for_zsets('zinter', intersection)
declare_for_zsets('zdiff', difference)

command('zintercard', { arity = -3, flags = 'readonly', keys = { count = 1 } }, function(call, args)
  local result, options = combine(call, args, 2, intersection, { limit = true })
  return cardinality(result, options.limit)
end)

return {}
