-- flotilla: redis/geo.lua
-- Positions on the earth. They are the scores of an ordinary sorted set: see globe.lua.
local commands = require 'redis.commands'
local elements = require 'redis.elements'
local globe = require 'redis.globe'
local parse = require 'redis.parse'
local ranking = require 'redis.ranking'
local resp = require 'redis.resp'
local command = commands.group 'geo'

local bulk, fail, format, huge = resp.bulk, resp.fail, string.format, math.huge

local METRES = { m = 1, km = 1000, ft = 0.3048, mi = 1609.34 }
local ADD_OPTIONS = { nx = true, xx = true, ch = true }
local SURPLUS = 1000 -- hits beyond twice a COUNT, at which a search drops those that are too far

---@param args string[]
---@param at integer
---@return number longitude
---@return number latitude
local function read_position(args, at)
  local longitude, latitude = parse.float(args[at]), parse.float(args[at + 1])
  if not globe.has(longitude, latitude) then fail(format('ERR invalid longitude,latitude pair %f,%f', longitude, latitude)) end
  return longitude, latitude
end

---@param word string
---@return number metres
local function read_unit(word)
  return METRES[word:lower()] or fail 'ERR unsupported unit provided. please use M, KM, FT, MI' --[[@as number]]
end

---@param call redis.Call
---@param zset? redis.Zset
---@param member string
---@return number? longitude
---@return number latitude
local function position_of(call, zset, member)
  local code = zset and ranking.code(call, zset, member)
  if not code then return nil, 0 end
  return globe.position(ranking.decode(code))
end

---@param distance number
---@return redis.Reply
local function distance_reply(distance)
  local rounded = distance * 10000 + 2 ^ 52 - 2 ^ 52 -- a half goes to the even number
  return bulk(format('%d.%04d', math.floor(rounded / 10000), rounded % 10000))
end

---@param call redis.Call
---@param longitude number
---@param latitude number
---@return redis.Reply
local function position_reply(call, longitude, latitude)
  local function angle_reply(angle) return call.resp.decimal((format('%.17f', angle):gsub('%.?0*$', ''))) end
  return resp.array { angle_reply(longitude), angle_reply(latitude) }
end

-- ---- Members ----

command('geoadd', { arity = -5, flags = 'write denyoom' }, function(call, args)
  local zadd, options, first = { 'zadd', args[2] }, {}, 3
  while args[first] and ADD_OPTIONS[args[first]:lower()] do
    zadd[first], options[args[first]:lower()], first = args[first], true, first + 1
  end
  if (#args - first + 1) % 3 ~= 0 or options.nx and options.xx then fail(parse.SYNTAX) end
  for i = first, #args, 3 do
    zadd[#zadd + 1] = format('%d', globe.score(read_position(args, i)))
    zadd[#zadd + 1] = args[i + 2]
  end
  return commands.by_name.zadd.run(call, zadd)
end)

--- Replies with a list that has something for each member of the command.
---@param call redis.Call
---@param args string[]
---@param missing redis.Reply the reply for one that the key lacks
---@param reply_of fun(longitude: number, latitude: number): redis.Reply
---@return redis.Reply
local function each_position(call, args, missing, reply_of)
  local zset, replies = ranking.find(call, args[2]), {}
  if zset then elements.prefetch(call.tx, zset.prefix .. 'm', args, 3, 1) end
  for i = 3, #args do
    local longitude, latitude = position_of(call, zset, args[i])
    replies[i - 2] = longitude and reply_of(longitude, latitude) or missing
  end
  return resp.array(replies)
end

command('geopos', { arity = -2, flags = 'readonly' }, function(call, args)
  return each_position(call, args, call.resp.null_array, function(...) return position_reply(call, ...) end)
end)

command('geohash', { arity = -2, flags = 'readonly' }, function(call, args)
  return each_position(call, args, call.resp.null, function(...) return bulk(globe.geohash(...)) end)
end)

command('geodist', { arity = -4, flags = 'readonly' }, function(call, args)
  if #args > 5 then fail(parse.SYNTAX) end
  local unit, zset = read_unit(args[5] or 'm'), ranking.find(call, args[2])
  local longitude, latitude = position_of(call, zset, args[3])
  local other_longitude, other_latitude = position_of(call, zset, args[4])
  if not (longitude and other_longitude) then return call.resp.null end
  return distance_reply(globe.distance(longitude, latitude, other_longitude, other_latitude) / unit)
end)

-- ---- The options of a search ----

---@class redis.Search: redis.Area
---@field call redis.Call
---@field zset? redis.Zset
---@field unit number the metres of the unit in which it was asked
---@field from? string the option that has given the centre
---@field by? string the one that has given the size
---@field order? string 'asc' or 'desc'
---@field count? integer
---@field any? boolean the first `count` hits will do
---@field withdist? boolean
---@field withhash? boolean
---@field withcoord? boolean
---@field target? string the key that gets the hits
---@field storedist? boolean with their distances as scores

---@class redis.SearchOption
---@field [1] integer how many arguments it has
---@field [2] fun(search: redis.Search, args: string[], at: integer, word: string) gets the index of the first one
---@field sets? 'from'|'by' no other option may do so

---@type redis.SearchOption
local FLAG = { 0, function(search, _, _, word) search[word] = true end }
---@type redis.SearchOption
local ORDER = { 0, function(search, _, _, word) search.order = word end }
---@type redis.SearchOption
local STORE = { 1, function(search, args, at, word) search.target, search.storedist = args[at], word == 'storedist' end }

---@type table<string, redis.SearchOption>
local COMMON = { withdist = FLAG, withhash = FLAG, withcoord = FLAG, any = FLAG, asc = ORDER, desc = ORDER }

COMMON.count = { 1, function(search, args, at)
  search.count = parse.integer(args[at])
  if search.count <= 0 then fail 'ERR COUNT must be > 0' end
end }

---@type table<string, redis.SearchOption>
local AREA = {}

AREA.fromlonlat = { 2, function(search, args, at) search.longitude, search.latitude = read_position(args, at) end, sets = 'from' }

AREA.frommember = { 1, function(search, args, at)
  local longitude, latitude = position_of(search.call, search.zset, args[at])
  if search.zset and not longitude then fail 'ERR could not decode requested zset member' end
  search.longitude, search.latitude = longitude or 0, latitude
end, sets = 'from' }

AREA.byradius = { 2, function(search, args, at)
  local radius = parse.float(args[at], 'ERR need numeric radius')
  if radius < 0 then fail 'ERR radius cannot be negative' end
  search.unit = read_unit(args[at + 1])
  search.radius = radius * search.unit
end, sets = 'by' }

AREA.bybox = { 3, function(search, args, at)
  local width, height = parse.float(args[at], 'ERR need numeric width'), parse.float(args[at + 1], 'ERR need numeric height')
  if width < 0 or height < 0 then fail 'ERR height or width cannot be negative' end
  local unit = read_unit(args[at + 2])
  search.unit, search.half_width, search.half_height = unit, width / 2 * unit, height / 2 * unit
  search.radius = math.sqrt(width / 2 * (width / 2) + height / 2 * (height / 2)) * unit
end, sets = 'by' }

--- Reads the options from args[at] on: the common ones, and those of the other tables.
---@param search redis.Search
---@param args string[]
---@param at integer
---@param own table<string, redis.SearchOption>
---@param more? table<string, redis.SearchOption>
local function read_options(search, args, at, own, more)
  while args[at] do
    local word = args[at]:lower()
    local option = COMMON[word] or own[word] or more and more[word]
    if not option or not args[at + option[1]] or (search[option.sets] or word) ~= word then return fail(parse.SYNTAX) end
    option[2](search, args, at + 1, word)
    if option.sets then search[option.sets] = word end
    at = at + option[1] + 1
  end
end

-- ---- Searching ----

---@class redis.Hit
---@field member string
---@field score number
---@field distance number in metres
---@field number integer the order in which it was found

--- Sorts hits, and drops those beyond the count.
---@param search redis.Search
---@param hits redis.Hit[]
local function keep_best(search, hits)
  local is_ascending = search.order ~= 'desc'
  table.sort(hits, function(a, b)
    if a.distance == b.distance then return a.number < b.number end
    return (a.distance < b.distance) == is_ascending
  end)
  for i = #hits, (search.count or huge) + 1, -1 do hits[i] = nil end
end

---@param search redis.Search
---@return redis.Hit[]
local function find_hits(search)
  local hits, found, enough = {}, 0, search.any and search.count or huge
  for _, cell in ipairs(search.zset and globe.cells(search) or {}) do
    local span, seen = ranking.by_score({ value = cell.from }, { value = cell.to, is_open = true }), 0
    local function visit(element, number)
      if number <= seen or found == enough then return end
      local score = ranking.decode(element.place)
      local distance = globe.locate(search, globe.position(score))
      if not distance then return end
      found = found + 1
      hits[#hits + 1] = { member = element.member, score = score, distance = distance, number = found }
      if search.count and #hits >= 2 * search.count + SURPLUS then keep_best(search, hits) end
    end
    while found < enough do -- a walk cannot end early, so ANY makes longer and longer ones
      local limit = 4 * (seen + enough)
      seen = ranking.walk(search.call, assert(search.zset), span, false, limit, visit)
      if seen < limit then break end
    end
  end
  if search.order or search.count and not search.any then keep_best(search, hits) end
  return hits
end

---@param search redis.Search
---@param hit redis.Hit
---@return redis.Reply
local function hit_reply(search, hit)
  if not (search.withdist or search.withhash or search.withcoord) then return bulk(hit.member) end
  local replies = { bulk(hit.member) } ---@type redis.Reply[]
  if search.withdist then replies[#replies + 1] = distance_reply(hit.distance / search.unit) end
  if search.withhash then replies[#replies + 1] = resp.integer(math.floor(hit.score)) end
  if search.withcoord then replies[#replies + 1] = position_reply(search.call, globe.position(hit.score)) end
  return resp.array(replies)
end

--- Checks that the options fit together, and replies with the hits or stores them.
---@param search redis.Search
---@param args string[]
---@param storer string how an error names what stores
---@return redis.Reply?, redis.More?
local function run_search(search, args, storer)
  if search.target and (search.withdist or search.withhash or search.withcoord) then
    fail(format('ERR %s is not compatible with WITHDIST, WITHHASH and WITHCOORD options', storer))
  end
  if not search.from then fail('ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ' .. args[1]) end
  if not search.by then fail('ERR exactly one of BYRADIUS and BYBOX can be specified for ' .. args[1]) end
  if search.any and not search.count then fail 'ERR the ANY argument requires COUNT argument' end
  local list = find_hits(search) ---@type any[]
  if not search.target then
    for i, hit in ipairs(list) do list[i] = hit_reply(search, hit) end
    return resp.array(list)
  end
  for i, hit in ipairs(list) do
    local score = search.storedist and hit.distance / search.unit or hit.score
    list[i] = { member = hit.member, place = ranking.encode(score) .. elements.name(hit.member) }
  end
  return ranking.store(search.call, args, search.target, list, resp.integer(#list))
end

---@param call redis.Call
---@param key string
---@return redis.Search
local function new_search(call, key)
  return { call = call, zset = ranking.find(call, key), longitude = 0, latitude = 0, radius = 0, unit = 1 }
end

command('geosearch', { arity = -7, flags = 'readonly' }, function(call, args)
  local search = new_search(call, args[2])
  read_options(search, args, 3, AREA)
  return run_search(search, args, '')
end)

command('geosearchstore', { arity = -8, flags = 'write denyoom', keys = { 1, 2, 1, written = 1 } }, function(call, args)
  local search = new_search(call, args[3])
  search.target = args[2]
  read_options(search, args, 4, AREA, { storedist = FLAG })
  return run_search(search, args, 'GEOSEARCHSTORE')
end)

-- GEORADIUS and GEORADIUSBYMEMBER have the centre and the radius in fixed places.
for _, form in ipairs { { 'georadius', 'fromlonlat' }, { 'georadiusbymember', 'frommember' } } do
  local name, from = form[1], form[2]
  local radius_at = 3 + AREA[from][1]

  local function radius_search(options)
    return function(call, args)
      local search = new_search(call, args[2])
      search.from, search.by = from, 'byradius'
      AREA[from][2](search, args, 3, from)
      if search.zset or from == 'fromlonlat' then AREA.byradius[2](search, args, radius_at, search.by) end
      read_options(search, args, radius_at + 2, options)
      return run_search(search, args, 'STORE option in GEORADIUS')
    end
  end

  local function find_target(args)
    local target, at = nil, radius_at + 2
    while args[at + 1] do
      local word = args[at]:lower()
      if word == 'store' or word == 'storedist' then target, at = args[at + 1], at + 1 end
      at = at + 1
    end
    return { target }
  end

  local arity, keys = -(radius_at + 1), { 1, 1, 1, find = find_target, written = 2 }
  command(name, { arity = arity, flags = 'write denyoom', keys = keys }, radius_search { store = STORE, storedist = STORE })
  command(name .. '_ro', { arity = arity, flags = 'readonly' }, radius_search {})
end

return {}
