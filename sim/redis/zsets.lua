-- The model of sorted sets: tables from members to scores.
local model = require 'sim.redis.model'
local command, map = model.group 'zset', model.map

---@param zset table<string, number>
---@return string[]
local function ranked(zset)
  local members = model.sorted_keys(zset)
  table.sort(members, function(a, b) return zset[a] < zset[b] or zset[a] == zset[b] and a < b end)
  return members
end

---@param number? number
---@return any
local function score(number) return number and model.between(number, number) or false end

---@param zset table<string, number>
---@param members string[]
---@param with_scores any
---@return any[]
local function listed(zset, members, with_scores)
  if not with_scores then return members end
  local list = {}
  for i, member in ipairs(members) do list[2 * i - 1], list[2 * i] = member, score(zset[member]) end
  return list
end

command('ZADD', { '$zset {$score $member}', '$zset [NX|XX|GT|LT|XX GT] [CH] (INCR $score $member|{$score $member})' },
  function(run, args, options)
    local zset, first, count, result = run:edit(args[2], 'zset').value, 3, 0, nil
    while not tonumber(args[first]) do first = first + 1 end
    for i = first, #args, 2 do
      local old = zset[args[i + 1]]
      local new = args[i] + (options.INCR and old or 0)
      if not (old and (options.NX or options.GT and new <= old or options.LT and new >= old) or not old and options.XX) then
        zset[args[i + 1]], result, count = new, new, count + ((not old or options.CH and new ~= old) and 1 or 0)
      end
    end
    return not options.INCR and count or score(result)
  end)

command('ZINCRBY', '$zset $score $member', function(run, args)
  local zset = run:edit(args[2], 'zset').value
  zset[args[4]] = (zset[args[4]] or 0) + args[3]
  return score(zset[args[4]])
end)

command('ZREM', '$zset {$member}', function(run, args) return model.remove(run, args, 'zset') end)
command('ZCARD', '$zset', function(run, args) return #ranked(run:read(args[2], 'zset')) end)
command('ZSCORE', '$zset $member', function(run, args) return score(run:read(args[2], 'zset')[args[3]]) end)
command('ZRANDMEMBER', '$zset $integer', function(run, args) return model.some_of(run:read(args[2], 'zset'), args[3] + 0) end)
command('ZSCAN', '$zset 0', function(run, args) return model.scan(run:read(args[2], 'zset'), score, run.operation.may_be_cut) end)
command('ZMSCORE', '$zset {$member}', function(run, args)
  local zset = run:read(args[2], 'zset')
  return map(args, 3, function(member) return score(zset[member]) end)
end)

for _, name in ipairs { 'ZRANK', 'ZREVRANK' } do
  command(name, '$zset $member [WITHSCORE]', function(run, args)
    local zset = run:read(args[2], 'zset')
    local members = name == 'ZRANK' and ranked(zset) or model.reversed(ranked(zset))
    local rank = map(members, 1, function(member, i) return member == args[3] and i - 1 or nil end)[1]
    return rank and args[4] and { rank, score(zset[args[3]]) } or rank or false
  end)
end

-- ---- Ranges ----

--- Returns -1, 0 or 1 if a score or member is below, at or above a bound; and whether the bound itself is included.
---@param x number|string
---@param bound string
---@return integer
---@return boolean
local function compare(x, bound)
  local limit = type(x) == 'number' and tonumber(bound:match '[^(].*') or bound:sub(2)
  return bound == '-' and 1 or bound == '+' and -1 or x < limit and -1 or x > limit and 1 or 0, bound:sub(1, 1) ~= '('
end

--- Redis does not say what a range of members means among different scores.
---@param zset table<string, number>
---@param by 'RANK'|'SCORE'|'LEX'
---@param first string
---@param last string
---@param is_reverse any
---@return string[]
local function range(zset, by, first, last, is_reverse)
  local members = is_reverse and model.reversed(ranked(zset)) or ranked(zset)
  if by == 'RANK' then return model.slice(members, first, last) end
  if by == 'LEX' and zset[members[1]] ~= zset[members[#members]] then error(model.UNKNOWN) end
  return map(members, 1, function(member)
    local x = by == 'LEX' and member or zset[member]
    local from_min, has_min = compare(x, is_reverse and last or first)
    local from_max, has_max = compare(x, is_reverse and first or last)
    return (from_min > 0 or from_min == 0 and has_min) and (from_max < 0 or from_max == 0 and has_max) and member or nil
  end)
end

local LIMIT = ' [LIMIT $count ($count|$count|-1)]'
local UP = { RANK = '($index $index|0 -1)', SCORE = '(-inf|$limit) (+inf|$limit)', LEX = '(-|$word) (+|$word)' }
local DOWN = { RANK = UP.RANK, SCORE = '(+inf|$limit) (-inf|$limit)', LEX = '(+|$word) (-|$word)' }

for _, by in ipairs { 'RANK', 'SCORE', 'LEX' } do
  local declare, suffix = model.group(by == 'LEX' and 'lex' or 'zset'), by == 'RANK' and '' or 'BY' .. by
  local function reading(name, bounds, is_reverse)
    declare(name, '$zset ' .. bounds .. (by == 'RANK' and '' or LIMIT) .. (by == 'LEX' and '' or ' [WITHSCORES]'), function(run, args, o)
      local zset = run:read(args[2], 'zset')
      return listed(zset, model.limit(range(zset, by, args[3], args[4], is_reverse), args), o.WITHSCORES)
    end)
  end
  reading('ZREVRANGE' .. suffix, DOWN[by], true)
  if by ~= 'RANK' then
    reading('ZRANGE' .. suffix, UP[by], false)
    declare(by == 'LEX' and 'ZLEXCOUNT' or 'ZCOUNT', '$zset ' .. UP[by], function(run, args)
      return #range(run:read(args[2], 'zset'), by, args[3], args[4], false)
    end)
  end
  declare('ZREMRANGEBY' .. by, '$zset ' .. UP[by], function(run, args)
    local zset = run:edit(args[2], 'zset').value
    local members = range(zset, by, args[3], args[4], false)
    for _, member in ipairs(members) do zset[member] = nil end
    return #members
  end)
end

for _, name in ipairs { 'ZRANGE', 'ZRANGESTORE' } do
  local stores = name == 'ZRANGESTORE'
  local form = ('$zset (%s [REV]|(%s BYSCORE|%s BYSCORE REV)%s)'):format(UP.RANK, UP.SCORE, DOWN.SCORE, LIMIT)
  command(name, stores and '$zset ' .. form or form .. ' [WITHSCORES]', function(run, args, options)
    local at, result = stores and 3 or 2, {}
    local zset = run:read(args[at], 'zset')
    local by = options.BYSCORE and 'SCORE' or options.BYLEX and 'LEX' or 'RANK'
    local members = model.limit(range(zset, by, args[at + 1], args[at + 2], options.REV), args)
    if not stores then return listed(zset, members, options.WITHSCORES) end
    for _, member in ipairs(members) do result[member] = zset[member] end
    run:put(args[2], { type = 'zset', value = result })
    return #members
  end)
  model.group 'lex'(name, ('%s $zset (%s BYLEX|%s BYLEX REV)%s'):format(stores and '$zset' or '', UP.LEX, DOWN.LEX, LIMIT),
    model.by_name[name].run)
end

-- ---- Pops ----

---@param run sim.Run
---@param key string
---@param side string
---@param count any
---@return any[][] a member and its score each
local function pop(run, key, side, count)
  local zset = run:edit(key, 'zset').value
  return map(count + 0 > 0 and range(zset, 'RANK', '0', tostring(count - 1), side == 'MAX') or {}, 1, function(member)
    local pair = { member, score(zset[member]) }
    zset[member] = nil
    return pair
  end)
end

for _, side in ipairs { 'MIN', 'MAX' } do
  command('ZPOP' .. side, '$zset [(1|2|3)]', function(run, args)
    local list = {}
    for i, pair in ipairs(pop(run, args[2], side, args[3] or 1)) do list[2 * i - 1], list[2 * i] = pair[1], pair[2] end
    return list
  end)
  command('BZPOP' .. side, '$zset [$zset] $seconds', function(run, args)
    return run:block(args[#args], function()
      for i = 2, #args - 1 do
        if run:awaited(args[i], 'zset') then return { args[i], unpack(pop(run, args[i], side, 1)[1]) } end
      end
    end)
  end)
end

model.multi_pop(command, 'ZMPOP', 'zset', '(MIN|MAX)', pop)

-- ---- Several keys ----

local AGGREGATES = { MIN = math.min, MAX = math.max, SUM = function(a, b) return a + b end }

for _, operation in ipairs { 'UNION', 'INTER', 'DIFF' } do
  local form = '2 $zset ($zset|$key)' .. (operation == 'DIFF' and '' or ' [WEIGHTS (1|2) (1|3)] [AGGREGATE (MIN|MAX|SUM)]')
  local function combine(run, args, first, options)
    local sources = {}
    for i = 1, 2 do
      local entry = run:find(args[first + i]) or { type = 'set', value = {} }
      if entry.type ~= 'set' and entry.type ~= 'zset' then model.fail 'WRONGTYPE' end
      sources[i] = {}
      for member, number in pairs(entry.value) do sources[i][member] = number * (options.WEIGHTS and args[first + 3 + i] or 1) end
    end
    return model.combine(operation, sources, AGGREGATES[options.AGGREGATE or 'SUM'])
  end
  command('Z' .. operation, form .. ' [WITHSCORES]', function(run, args, options)
    local zset = combine(run, args, 2, options)
    return listed(zset, ranked(zset), options.WITHSCORES)
  end)
  command('Z' .. operation .. 'STORE', '$zset ' .. form, function(run, args, options)
    local zset = combine(run, args, 3, options)
    run:put(args[2], { type = 'zset', value = zset })
    return #ranked(zset)
  end)
end

command('ZINTERCARD', '2 $zset ($zset|$key) [LIMIT (1|2)]', function(run, args, options)
  return math.min(#model.by_name.ZINTER.run(run, args, options), tonumber(options.LIMIT) or math.huge)
end)
