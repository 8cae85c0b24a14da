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

local FEW = 100 -- so many members are always removed in one call

---@param call redis.Call
---@param head redis.Head
---@return string[] members in their order
function zsets.members(call, head) return ranking.list(call, ranking.of(head), {}, false, 0, huge, ranking.member) end

---@alias redis.Scores 'flat'|'pairs' how a reply has the scores: each after its member, or in a list with it

---@param call redis.Call
---@return redis.Scores shape that WITHSCORES has in the caller's protocol
function zsets.with_scores(call) return call.resp.version == 3 and 'pairs' or 'flat' end

---@param element { member: string }
---@return redis.Reply
local function member_reply(element) return bulk(element.member) end

--- Returns a function that makes the reply for one element.
---@param call redis.Call
---@param scores? redis.Scores|false
---@return fun(element: { member: string, place?: string, score?: number }): redis.Reply
function zsets.element_reply(call, scores)
  if not scores then return member_reply end
  local double = call.resp.double
  return function(element) return resp.array { bulk(element.member), double(element.score or decode(element.place)) } end
end

---@param replies redis.Reply[] of elements
---@param scores? redis.Scores|false
---@return redis.Reply
function zsets.join(replies, scores)
  if scores ~= 'flat' then return resp.array(replies) end
  local flat = {}
  for i = 1, #replies do flat[2 * i - 1], flat[2 * i] = replies[i][1], replies[i][2] end
  return resp.array(flat)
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
---@return redis.Reply?, redis.More?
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
---@return redis.Reply?, redis.More?
local function add(call, args, start, options)
  local scores = {}
  for i = start, #args, 2 do scores[i] = parse.float(args[i]) end
  local zset = ranking.of(heads.open(call, args[2], 'zset'))
  local before, changed, score = zset.count, 0, nil
  if #args > start + 1 and stage.is_needed(call, before + (#args - start + 1) / 2) then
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

--- Returns the elements that stay, if a command had better store these than remove the others: see stage.survivors().
---@param call redis.Call
---@param zset redis.Zset
---@param places string[] of the removed ones
---@return redis.Element[]?
local function survivors(call, zset, places)
  local removed_bytes = 0
  for i = 1, #places do removed_bytes = removed_bytes + #places[i] end
  return stage.survivors(call, zset, 2 * #places, 2 * removed_bytes, zset.count - #places, function()
    local is_removed, others, bytes = {}, {}, 0
    for _, place in ipairs(places) do is_removed[place] = true end
    ranking.walk(call, zset, {}, false, huge, function(element)
      if not is_removed[element.place] then others[#others + 1], bytes = element, bytes + #element.member end
    end)
    return others, bytes
  end)
end

--- Removes elements, and ends the command with `reply`.
---@param call redis.Call
---@param args string[]
---@param key string
---@param zset redis.Zset
---@param places string[]
---@param reply redis.Reply
---@return redis.Reply?, redis.More?
local function remove(call, args, key, zset, places, reply)
  local others = #places > FEW and survivors(call, zset, places)
  if others then return ranking.store(call, args, key, others, reply, zset.expires) end
  for i = 1, #places do ranking.remove(call, zset, places[i]) end
  if #places > 0 then ranking.save(call, zset) end
  return reply
end

command('zrem', { arity = -3, flags = 'write fast' }, function(call, args)
  local zset, places, is_listed = ranking.find(call, args[2]), {}, {}
  if not zset then return resp.ZERO end
  elements.prefetch(call.tx, zset.prefix .. 'm', args, 3, 1)
  for i = 3, #args do
    local member = args[i]
    local code = not is_listed[member] and ranking.code(call, zset, member)
    if code then places[#places + 1], is_listed[member] = code .. elements.name(member), true end
  end
  return remove(call, args, args[2], zset, places, resp.integer(#places))
end)

command('zcard', { arity = 2, flags = 'readonly fast' }, commands.length 'zset')

command('zscore', { arity = 3, flags = 'readonly fast' }, function(call, args)
  local head = heads.find(call, args[2], 'zset')
  local code = head and ranking.code(call, head, args[3])
  return code and call.resp.double(decode(code)) or call.resp.null
end)

command('zmscore', { arity = -3, flags = 'readonly fast' }, function(call, args)
  local head, replies = heads.find(call, args[2], 'zset'), {}
  local codes = head and elements.get_all(call.tx, head.prefix .. 'm', args, 3, 1) or {}
  for i = 1, #args - 2 do
    local code = codes[i]
    replies[i] = code and call.resp.double(decode(code)) or call.resp.null
  end
  return resp.array(replies)
end)

---@param reverse boolean
---@return redis.Run
local function rank(reverse)
  return function(call, args)
    local with_score = args[4]
    if args[5] then resp.fail(resp.wrong_arity(args[1])) end
    if with_score and with_score:lower() ~= 'withscore' then resp.fail(parse.SYNTAX) end
    local zset = ranking.find(call, args[2])
    local code = zset and ranking.code(call, zset, args[3])
    if not zset or not code then return with_score and call.resp.null_array or call.resp.null end
    local before = ranking.rank(call, zset, args[3], code)
    local reply = resp.integer(reverse and zset.count - 1 - before or before)
    return with_score and resp.array { reply, call.resp.double(decode(code)) } or reply
  end
end

command('zrank', { arity = -3, flags = 'readonly fast' }, rank(false))
command('zrevrank', { arity = -3, flags = 'readonly fast' }, rank(true))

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
  local head, replies, scores = heads.find(call, args[2], 'zset'), {}, with_scores and zsets.with_scores(call)
  if not head then return args[3] and resp.EMPTY or call.resp.null end
  local prefix, reply_of = head.prefix .. 'm', zsets.element_reply(call, scores)
  for i, row in ipairs(elements.sample(call, head, prefix, count, ranking.picker(call, ranking.of(head)))) do
    local member, score = ranking.named(call, head, row.key:sub(#prefix + 1), row.value)
    replies[i] = reply_of { member = member, score = score }
  end
  return args[3] and zsets.join(replies, scores) or replies[1]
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
---@return any[] list of elements for ZRANGESTORE, whose key is the second one; else of their replies if they have scores, or of members
---@return redis.Scores|false scores
---@return redis.Written? written elements before the list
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

  local min, max, scores = args[at + 1], args[at + 2], with_scores and zsets.with_scores(call)
  local convert = scores and zsets.element_reply(call, scores) or at == 2 and ranking.member or nil
  local second = at == 2 and (scores == 'flat' and 'score' or scores and 'pair' or 'none') or nil
  if not by or by == 'rank' then
    if limit ~= -1 then fail 'ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX' end
    local zset, first, last = find_ranks(call, args[at], min, max)
    if not zset then return {}, scores end
    local list, written = ranking.slice(call, zset, first, last, reverse, convert, second)
    return list, scores, written
  end
  if with_scores and by == 'lex' then fail 'ERR syntax error, WITHSCORES not supported in combination with BYLEX' end
  if reverse then min, max = max, min end
  local zset, span = find_span(call, args[at], by, min, max)
  if not zset or offset < 0 or offset >= zset.count then return {}, scores end
  local list, written = ranking.list(call, zset, span, reverse, offset, limit < 0 and huge or limit, convert, second)
  return list, scores, written
end

---@param by? redis.By
---@param reverse? boolean
---@return redis.Run
local function range(by, reverse)
  return function(call, args)
    local list, scores, written = select_range(call, args, 2, by, reverse)
    return resp.after(written, zsets.join(list, scores))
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
    return resp.integer(ranking.count(call, zset, span))
  end
end

command('zcount', { arity = 4, flags = 'readonly fast' }, count_range 'score')
command('zlexcount', { arity = 4, flags = 'readonly fast' }, count_range 'lex')

-- Removing ranges -----------------------------------------------------------------------------------------------------

---@param call redis.Call
---@param zset redis.Zset
---@return redis.Reply
local function remove_all(call, zset)
  heads.delete(call, zset)
  return resp.integer(zset.count)
end

command('zremrangebyrank', { arity = 4, flags = 'write' }, function(call, args)
  local zset, first, last = find_ranks(call, args[2], args[3], args[4])
  if not zset then return resp.ZERO end
  if last - first + 1 == zset.count then return remove_all(call, zset) end
  local places = ranking.slice(call, zset, first, last, false, ranking.place)
  return remove(call, args, args[2], zset, places, resp.integer(#places))
end)

---@param by redis.By
---@return redis.Run
local function remove_range(by)
  return function(call, args)
    local zset, span = find_span(call, args[2], by, args[3], args[4])
    if not zset then return resp.ZERO end
    if ranking.covers(zset, span) then return remove_all(call, zset) end
    local places = ranking.places(call, zset, span)
    return remove(call, args, args[2], zset, places, resp.integer(#places))
  end
end

command('zremrangebyscore', { arity = 4, flags = 'write' }, remove_range 'score')
command('zremrangebylex', { arity = 4, flags = 'write' }, remove_range 'lex')

-- Pops ----------------------------------------------------------------------------------------------------------------

--- Returns the places of the first or last elements, and the reply for these.
---@param call redis.Call
---@param zset redis.Zset
---@param reverse boolean
---@param count integer
---@param scores redis.Scores
---@return string[] places
---@return redis.Reply
local function outermost(call, zset, reverse, count, scores)
  local places, replies, reply_of = {}, {}, zsets.element_reply(call, scores)
  ranking.walk(call, zset, {}, reverse, count, function(element, i) places[i], replies[i] = element.place, reply_of(element) end)
  return places, zsets.join(replies, scores)
end

---@param reverse boolean
---@return redis.Run
local function pop(reverse)
  return function(call, args)
    if #args > 3 then fail(parse.SYNTAX) end
    local count = args[3] and parse.count(args[3])
    local zset = ranking.find(call, args[2])
    if not zset then return resp.EMPTY end
    return remove(call, args, args[2], zset, outermost(call, zset, reverse, count or 1, count and zsets.with_scores(call) or 'flat'))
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
        return remove(call, args, args[i], zset, { list[1].place }, reply)
      end
    end
    return commands.block_for(call, 'zset', timeout_ms)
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
        local places, reply = outermost(call, zset, side == 'max', count, 'pairs')
        return remove(call, args, key, zset, places, resp.array { bulk(key), reply })
      end
    end
    if not timeout_ms then return call.resp.null_array end
    return commands.block_for(call, 'zset', timeout_ms)
  end
end

command('zmpop', { arity = -4, flags = 'write', keys = { count = 1 } }, multi_pop(false))
command('bzmpop', { arity = -5, flags = 'write blocking', keys = { count = 2 } }, multi_pop(true))

return zsets
