-- flotilla: redis/zsets.lua
-- Sorted sets. ranking.lua has their rows, algebra.lua their unions and intersections.
local commands = require 'redis.commands'
local elements = require 'redis.elements'
local heads = require 'redis.heads'
local parse = require 'redis.parse'
local ranking = require 'redis.ranking'
local resp = require 'redis.resp'
local stage = require 'redis.stage'
local command = commands.group 'sorted-set'

local bulk, fail, lower, huge = resp.bulk, resp.fail, string.lower, math.huge
local decode, encode = ranking.decode, ranking.encode

local zsets = {}

---@param call redis.Call
---@param head redis.Head
---@return string[] members in their order
function zsets.members(call, head)
  local members = {}
  ranking.walk(call, ranking.of(head), {}, false, huge, function(element, i) members[i] = element.member end)
  return members
end

---@alias redis.Scores 'flat'|'pairs' how a reply has the scores: each after its member, or in a list with it

---@param call redis.Call
---@return redis.Scores shape that WITHSCORES has in the caller's protocol
function zsets.with_scores(call) return call.resp.version == 3 and 'pairs' or 'flat' end

---@param call redis.Call
---@param list { member: string, place?: string, score?: number }[]
---@param scores? redis.Scores|false
---@return string
function zsets.reply(call, list, scores)
  local parts, double = { '*' .. (scores == 'flat' and 2 * #list or #list) .. '\r\n' }, call.resp.double
  local opening = scores == 'pairs' and '*2\r\n' or ''
  for i, element in ipairs(list) do
    local member = bulk(element.member)
    parts[i + 1] = scores and opening .. member .. double(element.score or decode(element.place)) or member
  end
  return table.concat(parts)
end

-- Single members ------------------------------------------------------------------------------------------------------

local ADD_OPTIONS = { nx = true, xx = true, gt = true, lt = true, ch = true, incr = true }
local NO_OPTIONS = {}

--- Returns the score that ZADD gives a member, or nil if its options rule that out.
---@param options table<string, boolean>
---@param score number
---@param old? string the code of the member's score
---@return number?
local function new_score(options, score, old)
  if options[old and 'nx' or 'xx'] then return nil end
  if not old then return score end
  local current = decode(old)
  if options.incr then score = score + current end
  if score ~= score then fail 'ERR resulting score is not a number (NaN)' end
  if options.gt and score <= current or options.lt and score >= current then return nil end
  return score
end

--- A ZADD with more members than one call can write. It makes the result in memory, and stores that.
---@param call redis.Call
---@param args string[]
---@param zset redis.Zset
---@param scores table<integer, number> by the index of their argument
---@param start integer
---@param options table<string, boolean>
---@return string?, redis.More?
local function add_many(call, args, zset, scores, start, options)
  local list, index, changed = ranking.list(call, zset, {}), {}, 0
  for at, element in ipairs(list) do index[element.member] = at end
  for i = start, #args, 2 do
    local member = args[i + 1]
    local at = index[member] or #list + 1
    local old = list[at] and list[at].place
    local score = new_score(options, scores[i], old)
    local place = score and encode(score) .. elements.name(member)
    if place and place ~= old then list[at], index[member], changed = { member = member, place = place }, at, changed + 1 end
  end
  local reply = resp.integer(options.ch and changed or #list - zset.count)
  if changed == 0 then return reply end
  return ranking.store(call, args, args[2], list, reply, zset.expires)
end

--- ZADD and ZINCRBY. Scores and members begin at args[start].
---@param call redis.Call
---@param args string[]
---@param start integer
---@param options table<string, boolean>
---@return string?, redis.More?
local function add(call, args, start, options)
  local scores, bytes = {}, 0
  for i = start, #args, 2 do scores[i], bytes = parse.float(args[i]), bytes + #args[i + 1] end
  local zset = ranking.of(heads.open(call, args[2], 'zset'))
  local before, changed, score = zset.count, 0, nil
  if #args > start + 1 and stage.is_needed(call, zset, #args * (before > 0 and 1.5 or 1), 3 * bytes, before + #args / 2) then
    return add_many(call, args, zset, scores, start, options)
  end
  if #args > start + 1 then elements.prefetch(call.tx, zset.prefix .. 'm', args, start + 1, 2) end
  for i = start, #args, 2 do
    local old = ranking.code(call, zset, args[i + 1])
    score = options == NO_OPTIONS and scores[i] or new_score(options, scores[i], old)
    local code = score and encode(score)
    if code and code ~= old then
      ranking.put(call, zset, args[i + 1], code, old)
      changed = changed + 1
    end
  end
  if changed > 0 then ranking.save(call, zset) end
  if options.incr then return score and call.resp.double(score) or call.resp.null end
  return resp.integer(options.ch and changed or zset.count - before)
end

command('zadd', { arity = -4, flags = 'write denyoom fast' }, function(call, args)
  local start, options = 3, NO_OPTIONS
  while args[start] and args[start] >= 'A' and ADD_OPTIONS[lower(args[start])] do -- digits and signs are below 'A'
    if start == 3 then options = {} end
    options[lower(args[start])], start = true, start + 1
  end
  if start > #args or (#args - start) % 2 == 0 then fail(parse.SYNTAX) end
  if start > 3 then
    if options.nx and options.xx then fail 'ERR XX and NX options at the same time are not compatible' end
    if options.gt and options.lt or options.nx and (options.gt or options.lt) then
      fail 'ERR GT, LT, and/or NX options at the same time are not compatible'
    end
    if options.incr and #args > start + 1 then fail 'ERR INCR option supports a single increment-element pair' end
  end
  return add(call, args, start, options)
end)

command('zincrby', { arity = 4, flags = 'write denyoom fast' }, function(call, args)
  return add(call, args, 3, { incr = true })
end)

--- Removes elements, and ends the command with `reply`. If they are too many, it stores the others instead.
---@param call redis.Call
---@param args string[]
---@param key string
---@param zset redis.Zset
---@param list redis.Element[]
---@param reply string
---@return string?, redis.More?
local function remove(call, args, key, zset, list, reply)
  local bytes = 0
  for i = 1, #list do bytes = bytes + #list[i].place end
  if stage.is_needed(call, zset, 2 * #list, 2 * bytes, zset.count - #list) then
    local is_removed = {}
    for _, element in ipairs(list) do is_removed[element.member] = true end
    local others = { accepts = function(member) return not is_removed[member] end }
    return ranking.store(call, args, key, ranking.list(call, zset, others), reply, zset.expires)
  end
  for i = 1, #list do ranking.remove(call, zset, list[i].place) end
  if #list > 0 then ranking.save(call, zset) end
  return reply
end

command('zrem', { arity = -3, flags = 'write fast' }, function(call, args)
  local zset, list, is_listed = ranking.find(call, args[2]), {}, {}
  if not zset then return resp.ZERO end
  elements.prefetch(call.tx, zset.prefix .. 'm', args, 3, 1)
  for i = 3, #args do
    local member = args[i]
    local code = not is_listed[member] and ranking.code(call, zset, member)
    if code then list[#list + 1], is_listed[member] = { member = member, place = code .. elements.name(member) }, true end
  end
  return remove(call, args, args[2], zset, list, resp.integer(#list))
end)

command('zcard', { arity = 2, flags = 'readonly fast' }, commands.length 'zset')

---@param call redis.Call
---@param head? redis.Head
---@param member string
---@return string
local function score_reply(call, head, member)
  local code = head and ranking.code(call, head, member)
  return code and call.resp.double(decode(code)) or call.resp.null
end

command('zscore', { arity = 3, flags = 'readonly fast' }, function(call, args)
  return score_reply(call, heads.find(call, args[2], 'zset'), args[3])
end)

command('zmscore', { arity = -3, flags = 'readonly fast' }, function(call, args)
  local head, replies = heads.find(call, args[2], 'zset'), {}
  if head then elements.prefetch(call.tx, head.prefix .. 'm', args, 3, 1) end
  for i = 3, #args do replies[i - 2] = score_reply(call, head, args[i]) end
  return resp.array(replies)
end)

---@param reverse boolean
---@return redis.Run
local function rank(reverse)
  return function(call, args)
    local zset = ranking.find(call, args[2])
    local code = zset and ranking.code(call, zset, args[3])
    if not zset or not code then return call.resp.null end
    local before = ranking.rank(call, zset, args[3], code)
    return resp.integer(reverse and zset.count - 1 - before or before)
  end
end

command('zrank', { arity = 3, flags = 'readonly fast' }, rank(false))
command('zrevrank', { arity = 3, flags = 'readonly fast' }, rank(true))

command('zscan', { arity = -3, flags = 'readonly', has_cursor = true }, function(call, args)
  local head = heads.find(call, args[2], 'zset')
  return elements.scan(call, args, head, head and head.prefix .. 'm', function(name, code)
    local member, score = ranking.named(call, head --[[@as redis.Head]], name, code)
    return member, resp.double_text(score)
  end)
end)

command('zrandmember', { arity = -2, flags = 'readonly' }, function(call, args)
  local count, with_scores = 1, false
  if args[3] then count, with_scores = elements.random_count(args, 'withscores') end
  local head, list = heads.find(call, args[2], 'zset'), {}
  if not head then return args[3] and resp.EMPTY or call.resp.null end
  local prefix = head.prefix .. 'm'
  for i, row in ipairs(elements.sample(call, head, prefix, count)) do
    local member, score = ranking.named(call, head, row.key:sub(#prefix + 1), row.value)
    list[i] = { member = member, score = score }
  end
  return args[3] and zsets.reply(call, list, with_scores and zsets.with_scores(call)) or bulk(list[1].member)
end)

-- Ranges --------------------------------------------------------------------------------------------------------------

---@alias redis.By 'rank'|'score'|'lex'

--- Reads `1.5`, `(1.5` or `-inf`.
---@param text string
---@return redis.Limit
local function score_limit(text)
  local is_open = text:sub(1, 1) == '('
  if is_open then text = text:sub(2) end
  local score = text == '' and 0 or tonumber(text)
  if not score or score ~= score or text:find '[%s%z]$' then fail 'ERR min or max is not a float' end
  return { value = score, is_open = is_open }
end

--- Reads `[a` or `(a`. Returns nil for `-` and `+`.
---@param text string
---@return redis.Limit?
local function member_limit(text)
  if text == '-' or text == '+' then return nil end
  if not text:find '^[[(]' then fail 'ERR min or max not valid string range item' end
  return { value = text:sub(2), is_open = text:sub(1, 1) == '(' }
end

--- Reads a range of scores or members, and then the key.
---@param call redis.Call
---@param key string
---@param by redis.By
---@param min string
---@param max string
---@return redis.Zset? zset nil if the range is surely empty
---@return redis.Span
local function find_span(call, key, by, min, max)
  if by == 'score' then
    local span = ranking.by_score(score_limit(min), score_limit(max))
    return ranking.find(call, key), span
  end
  local low, high = member_limit(min), member_limit(max)
  local zset = ranking.find(call, key)
  if not zset or min == '+' or max == '-' then return nil, {} end
  return zset, ranking.by_member(zset, low, high)
end

--- Reads a range of ranks, and then the key.
---@param call redis.Call
---@param key string
---@param start string
---@param stop string
---@return redis.Zset? zset
---@return integer first
---@return integer last
local function find_ranks(call, key, start, stop)
  local first, last = parse.integer(start), parse.integer(stop)
  local zset = ranking.find(call, key)
  return zset, parse.range(first, last, zset and zset.count or 0)
end

--- What ZRANGE and its relatives select. Those that have `by` or `reverse` in their name take no option for either.
---@param call redis.Call
---@param args string[]
---@param at integer where the key is. The range and the options follow it
---@param by? redis.By
---@param reverse? boolean
---@return redis.Element[]
---@return boolean with_scores
local function select_range(call, args, at, by, reverse)
  local with_scores, offset, limit = false, 0, -1
  local i = at + 3
  while args[i] do
    local option = lower(args[i])
    if option == 'withscores' and at == 2 then
      with_scores = true
    elseif option == 'limit' and args[i + 2] then
      offset, limit, i = parse.integer(args[i + 1]), parse.integer(args[i + 2]), i + 2
    elseif option == 'rev' and reverse == nil then
      reverse = true
    elseif (option == 'byscore' or option == 'bylex') and not by then
      by = option == 'bylex' and 'lex' or 'score'
    else
      fail(parse.SYNTAX)
    end
    i = i + 1
  end

  local min, max = args[at + 1], args[at + 2]
  if not by or by == 'rank' then
    if limit ~= -1 then fail 'ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX' end
    local zset, first, last = find_ranks(call, args[at], min, max)
    return zset and ranking.slice(call, zset, first, last, reverse) or {}, with_scores
  end
  if with_scores and by == 'lex' then fail 'ERR syntax error, WITHSCORES not supported in combination with BYLEX' end
  if reverse then min, max = max, min end
  local zset, span = find_span(call, args[at], by, min, max)
  if not zset or offset < 0 or offset >= zset.count then return {}, with_scores end
  return ranking.list(call, zset, span, reverse, offset, limit < 0 and huge or limit), with_scores
end

---@param by? redis.By
---@param reverse? boolean
---@return redis.Run
local function range(by, reverse)
  return function(call, args)
    local list, with_scores = select_range(call, args, 2, by, reverse)
    return zsets.reply(call, list, with_scores and zsets.with_scores(call))
  end
end

command('zrange', { arity = -4, flags = 'readonly' }, range())
command('zrevrange', { arity = -4, flags = 'readonly' }, range('rank', true))
command('zrangebyscore', { arity = -4, flags = 'readonly' }, range('score', false))
command('zrevrangebyscore', { arity = -4, flags = 'readonly' }, range('score', true))
command('zrangebylex', { arity = -4, flags = 'readonly' }, range('lex', false))
command('zrevrangebylex', { arity = -4, flags = 'readonly' }, range('lex', true))

command('zrangestore', { arity = -5, flags = 'write denyoom', keys = { 1, 2, 1, written = 1 } }, function(call, args)
  local list = select_range(call, args, 3)
  return ranking.store(call, args, args[2], list, resp.integer(#list))
end)

---@param by redis.By
---@return redis.Run
local function count_range(by)
  return function(call, args)
    local zset, span = find_span(call, args[2], by, args[3], args[4])
    if not zset then return resp.ZERO end
    return resp.integer(ranking.covers(zset, span) and zset.count or ranking.walk(call, zset, span, false, huge))
  end
end

command('zcount', { arity = 4, flags = 'readonly fast' }, count_range 'score')
command('zlexcount', { arity = 4, flags = 'readonly fast' }, count_range 'lex')

-- Removing ranges -----------------------------------------------------------------------------------------------------

---@param call redis.Call
---@param zset redis.Zset
---@return string
local function remove_all(call, zset)
  heads.delete(call, zset)
  return resp.integer(zset.count)
end

command('zremrangebyrank', { arity = 4, flags = 'write' }, function(call, args)
  local zset, first, last = find_ranks(call, args[2], args[3], args[4])
  if not zset then return resp.ZERO end
  if last - first + 1 == zset.count then return remove_all(call, zset) end
  local list = ranking.slice(call, zset, first, last)
  return remove(call, args, args[2], zset, list, resp.integer(#list))
end)

---@param by redis.By
---@return redis.Run
local function remove_range(by)
  return function(call, args)
    local zset, span = find_span(call, args[2], by, args[3], args[4])
    if not zset then return resp.ZERO end
    if ranking.covers(zset, span) then return remove_all(call, zset) end
    local list = ranking.list(call, zset, span)
    return remove(call, args, args[2], zset, list, resp.integer(#list))
  end
end

command('zremrangebyscore', { arity = 4, flags = 'write' }, remove_range 'score')
command('zremrangebylex', { arity = 4, flags = 'write' }, remove_range 'lex')

-- Pops ----------------------------------------------------------------------------------------------------------------

---@param reverse boolean
---@return redis.Run
local function pop(reverse)
  return function(call, args)
    if #args > 3 then fail(parse.SYNTAX) end
    local count = args[3] and parse.count(args[3])
    local zset = ranking.find(call, args[2])
    if not zset then return resp.EMPTY end
    local list = ranking.list(call, zset, {}, reverse, 0, count or 1)
    return remove(call, args, args[2], zset, list, zsets.reply(call, list, count and zsets.with_scores(call) or 'flat'))
  end
end

command('zpopmin', { arity = -2, flags = 'write fast' }, pop(false))
command('zpopmax', { arity = -2, flags = 'write fast' }, pop(true))

---@param reverse boolean
---@return redis.Run
local function blocking_pop(reverse)
  return function(call, args)
    local timeout_ms = parse.timeout(args[#args])
    for i = 2, #args - 1 do
      local head = commands.find_awaited(call, args[i], 'zset')
      if head then
        local zset = ranking.of(head)
        local list = ranking.list(call, zset, {}, reverse, 0, 1)
        local reply = resp.array { bulk(args[i]), bulk(list[1].member), call.resp.double(decode(list[1].place)) }
        return remove(call, args, args[i], zset, list, reply)
      end
    end
    return commands.block(call, timeout_ms, call.resp.null_array)
  end
end

command('bzpopmin', { arity = -3, flags = 'write noscript blocking fast', keys = { 1, -2, 1 } }, blocking_pop(false))
command('bzpopmax', { arity = -3, flags = 'write noscript blocking fast', keys = { 1, -2, 1 } }, blocking_pop(true))

--- ZMPOP, and BZMPOP, which has a timeout before the number of keys.
---@param blocks boolean
---@return redis.Run
local function multi_pop(blocks)
  return function(call, args)
    local keys, side, count = parse.multi_pop(args, blocks and 3 or 2, { min = 'min', max = 'max' })
    local timeout_ms = blocks and parse.timeout(args[2])
    for _, key in ipairs(keys) do
      local head = commands.find_awaited(call, key, 'zset')
      if head then
        local zset = ranking.of(head)
        local list = ranking.list(call, zset, {}, side == 'max', 0, count)
        return remove(call, args, key, zset, list, resp.array { bulk(key), zsets.reply(call, list, 'pairs') })
      end
    end
    if not timeout_ms then return call.resp.null_array end
    return commands.block(call, timeout_ms, call.resp.null_array)
  end
end

command('zmpop', { arity = -4, flags = 'write', keys = { count = 1 } }, multi_pop(false))
command('bzmpop', { arity = -5, flags = 'write blocking', keys = { count = 2 } }, multi_pop(true))

return zsets
