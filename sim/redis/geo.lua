-- The model of the geo commands that write. All positions are in the south-west corner of the map, where scores are as small
-- as those of the other commands for sorted sets. A search from that corner finds every member whose score is a position.
local model = require 'sim.redis.model'
local command = model.group 'zset'

local SCORES = { ['-180 -85.05112878'] = 0, ['-180 -85.051125'] = 1, ['-179.999992 -85.05112878'] = 2, ['-179.999992 -85.051125'] = 3 }
local NEAR_MAX = 65536 -- all lower scores are within a kilometre of the corner
local CORNER = '-180 -85.05112878'

command('GEOADD', '$zset [NX|XX] [CH] {$longitude $latitude $member}', function(run, args, options)
  local zadd, at = { 'ZADD', args[2] }, 3
  while not tonumber(args[at]) do zadd[at], at = args[at], at + 1 end
  for i = at, #args, 3 do
    zadd[#zadd + 1] = tostring(SCORES[args[i] .. ' ' .. args[i + 1]])
    zadd[#zadd + 1] = args[i + 2]
  end
  return model.by_name.ZADD.run(run, zadd, options)
end)

---@param score number
---@return boolean
local function is_near(score)
  if score >= NEAR_MAX and score < math.huge then error(model.UNKNOWN) end
  return score >= 0 and score < NEAR_MAX
end

---@param run sim.Run
---@param source string
---@param target string
---@return integer
local function store_near(run, source, target)
  local near, count = {}, 0
  for member, score in pairs(run:read(source, 'zset')) do
    if is_near(score) then near[member], count = score, count + 1 end
  end
  run:put(target, { type = 'zset', value = near })
  return count
end

command('GEOSEARCHSTORE', '$key $zset FROMLONLAT ' .. CORNER .. ' (BYRADIUS 1|BYBOX 2 2) km', function(run, args)
  return store_near(run, args[3], args[2])
end)

command('GEORADIUS', '$zset ' .. CORNER .. ' 1 km STORE $key', function(run, args) return store_near(run, args[2], args[8]) end)

command('GEORADIUSBYMEMBER', '$zset $member 1 km STORE $key', function(run, args)
  local zset = run:read(args[2], 'zset')
  local centre = zset[args[3]]
  if not centre and next(zset) then model.fail() end
  if not centre or centre > -1 and is_near(math.abs(centre)) then return store_near(run, args[2], args[7]) end
  run:put(args[7], nil) -- such a score counts as the opposite corner
  return 0
end)
