-- flotilla: redis/algebra.lua
-- Unions, intersections and differences, of sets and of sorted sets. To the latter, a set's members have the score 1.
local commands = require 'redis.commands'
local elements = require 'redis.elements'
local heads = require 'redis.heads'
local packed = require 'redis.packed'
local parse = require 'redis.parse'
local ranking = require 'redis.ranking'
local resp = require 'redis.resp'
local sets = require 'redis.sets'
local zsets = require 'redis.zsets'

local fail, lower = resp.fail, string.lower

local ROWS_PER_GET = 32 -- a scan of so many rows costs about as much as a get
local SCAN_MAX = 100000 -- but it also counts more against the rows that a call may read

---@class redis.Source
---@field head? redis.Head nil: the key is absent
---@field count integer of its members; fewer if only the first ones are wanted
---@field weight number

---@alias redis.Aggregate fun(a: number, b: number): number
---@alias redis.ScoreOf table<string, number> by member. That takes much less memory than a table for each
---@alias redis.Operation fun(call: redis.Call, sources: redis.Source[], aggregate: redis.Aggregate): string[], redis.ScoreOf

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
---@param visit fun(member: string, score: number)
local function walk(call, source, visit)
  local head = source.head
  if head and head.type == 'set' then
    sets.walk(call, head, function(member) visit(member, 1) end, source.count)
  elseif head then
    ranking.walk(call, ranking.of(head), {}, false, source.count, function(element)
      visit(element.member, ranking.decode(element.place))
    end)
  end
end

--- Returns the scores that a source has for some members. It is read whole unless it is much larger than their number.
---@param call redis.Call
---@param source redis.Source
---@param members string[]
---@param is_member redis.ScoreOf has at least these
---@return redis.ScoreOf
local function look_up(call, source, members, is_member)
  local head, found = source.head, {}
  if not head or packed.holds(head) or not head.large and source.count <= math.min(#members * ROWS_PER_GET, #members + SCAN_MAX) then
    walk(call, source, function(member, score) if is_member[member] then found[member] = score end end)
    return found
  end
  for i, stored in ipairs(elements.get_all(call.tx, head.prefix .. 'm', members, 1, 1)) do
    if stored then found[members[i]] = head.type == 'set' and 1 or ranking.decode(stored) end
  end
  return found
end

--- Besides saving work, this is the order in which Redis adds scores, so sums are rounded alike.
---@param sources redis.Source[]
local function smallest_first(sources) table.sort(sources, function(a, b) return a.count < b.count end) end

---@type redis.Operation
local function union(call, sources, aggregate)
  local members, scores = {}, {}
  smallest_first(sources)
  for _, source in ipairs(sources) do
    walk(call, source, function(member, score)
      local weighted, known = defined(score * source.weight), scores[member]
      if not known then members[#members + 1] = member end
      scores[member] = known and aggregate(known, weighted) or weighted
    end)
  end
  return members, scores
end

---@type redis.Operation
local function intersection(call, sources, aggregate)
  smallest_first(sources)
  local members, scores = union(call, { sources[1] }, aggregate)
  for i = 2, #sources do
    local found, kept = look_up(call, sources[i], members, scores), {}
    for _, member in ipairs(members) do
      if found[member] then
        scores[member], kept[#kept + 1] = aggregate(scores[member], found[member] * sources[i].weight), member
      end
    end
    members = kept
  end
  return members, scores
end

---@type redis.Operation
local function difference(call, sources, aggregate)
  local members, scores = union(call, { sources[1] }, aggregate)
  for i = 2, #sources do
    local found, kept = look_up(call, sources[i], members, scores), {}
    for _, member in ipairs(members) do
      if not found[member] then kept[#kept + 1] = member end
    end
    members = kept
  end
  return members, scores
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

--- Counts the common members, up to a limit. A small part of the smallest source often has enough of them. Such parts are
--- tried as long as they cost less than the whole.
---@param call redis.Call
---@param sources redis.Source[]
---@param limit integer 0: none
---@return redis.Reply
local function cardinality(call, sources, limit)
  smallest_first(sources)
  local smallest, all, part = sources[1], sources[1].count, 4 * limit
  while true do
    smallest.count = limit > 0 and part * ROWS_PER_GET <= all and part or all
    local found = #intersection(call, sources, AGGREGATES.sum)
    if limit > 0 and found >= limit then return resp.integer(limit) end
    if smallest.count == all then return resp.integer(found) end
    part = 8 * part
  end
end

-- Sets ----------------------------------------------------------------------------------------------------------------

local command = commands.group 'set'

---@param name string
---@param operation redis.Operation
local function declare_for_sets(name, operation)
  local function members(call, args, first)
    return (operation(call, find_sources(call, args, first, #args, 'set'), AGGREGATES.sum))
  end
  command(name, { arity = -2, flags = 'readonly', keys = { 1, -1, 1 } }, function(call, args)
    return call.resp.set(members(call, args, 2))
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
  return cardinality(call, find_sources(call, args, 3, last, 'set'), limit)
end)

-- Sorted sets ---------------------------------------------------------------------------------------------------------

command = commands.group 'sorted-set'

--- Reads the number of keys at args[at], the keys and the options.
---@param call redis.Call
---@param args string[]
---@param at integer
---@param allowed table<string, boolean> options
---@return redis.Source[]
---@return redis.Aggregate
---@return { withscores?: boolean, limit: integer }
local function parse_sources(call, args, at, allowed)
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
  return sources, aggregate, options
end

---@param name string
---@param operation redis.Operation
local function declare_for_zsets(name, operation)
  local weighs = operation ~= difference
  command(name, { arity = -3, flags = 'readonly', keys = { count = 1 } }, function(call, args)
    local sources, aggregate, options = parse_sources(call, args, 2, { weights = weighs, aggregate = weighs, withscores = true })
    local list, scores = operation(call, sources, aggregate)
    local shape = options.withscores and zsets.with_scores(call)
    local reply_of = zsets.element_reply(call, shape)
    table.sort(list, function(a, b) return scores[a] < scores[b] or scores[a] == scores[b] and a < b end)
    local replies = {}
    for i, member in ipairs(list) do replies[i] = reply_of { member = member, score = scores[member] } end
    return zsets.join(replies, shape)
  end)
  local keys = { 1, 1, 1, count = 2, written = 1 }
  command(name .. 'store', { arity = -4, flags = 'write denyoom', keys = keys }, function(call, args)
    local sources, aggregate = parse_sources(call, args, 3, { weights = weighs, aggregate = weighs })
    local members, scores = operation(call, sources, aggregate)
    local list = {}
    for i, member in ipairs(members) do list[i] = { member = member, place = ranking.encode(scores[member]) .. elements.name(member) } end
    return ranking.store(call, args, args[2], list, resp.integer(#list))
  end)
end

declare_for_zsets('zunion', union)
declare_for_zsets('zinter', intersection)
declare_for_zsets('zdiff', difference)

command('zintercard', { arity = -3, flags = 'readonly', keys = { count = 1 } }, function(call, args)
  local sources, _, options = parse_sources(call, args, 2, { limit = true })
  return cardinality(call, sources, options.limit)
end)

return {}
