-- The model of strings.
local model = require 'sim.redis.model'
local command = model.group 'string'

local EXPIRY = 'EX $EX|PX $PX|PX $PX|EXAT $EXAT|PXAT $PXAT'

---@param run sim.Run
---@param key string
---@return string|false
local function get(run, key) return (run:find(key, 'string') or { value = false }).value end

---@param run sim.Run
---@param key string
---@param value string
---@param expires? number[]
---@return string
local function set(run, key, value, expires)
  run:put(key, { type = 'string', value = value })
  run:expire(key, expires)
  return 'OK'
end

---@param run sim.Run
---@param options table<string, string>
---@return number[]?
local function expiry(run, options)
  for _, unit in ipairs { 'EX', 'PX', 'EXAT', 'PXAT' } do
    if options[unit] then return run:time(unit, options[unit]) end
  end
end

command('SET', { '$string $value', '$string $value [NX|XX] [GET] [KEEPTTL|' .. EXPIRY .. ']' }, function(run, args, options)
  local old = run:find(args[2], options.GET and 'string')
  local is_set = not (old and options.NX or not old and options.XX)
  if is_set then set(run, args[2], args[3], expiry(run, options)) end
  if is_set and old and options.KEEPTTL then run:edit(args[2]).expires = old.expires end
  if options.GET then return old and old.value or false end
  return is_set and 'OK'
end)

command('SETEX', '$string $EX $value', function(run, args) return set(run, args[2], args[4], run:time('EX', args[3])) end)
command('PSETEX', '$string $PX $value', function(run, args) return set(run, args[2], args[4], run:time('PX', args[3])) end)
command('SETNX', '$string $value', function(run, args) return not run:find(args[2]) and set(run, args[2], args[3]) and 1 or 0 end)
command('GET', { '$string', '$key' }, function(run, args) return get(run, args[2]) end)
command('STRLEN', '$string', function(run, args) return #(get(run, args[2]) or '') end)

command('GETSET', '$string $value', function(run, args)
  local old = get(run, args[2])
  set(run, args[2], args[3])
  return old
end)

command('GETDEL', '$string', function(run, args)
  local old = get(run, args[2])
  if old then run:put(args[2], nil) end
  return old
end)

command('GETEX', '$string [PERSIST|' .. EXPIRY .. ']', function(run, args, options)
  local value = get(run, args[2])
  if value and args[3] then run:expire(args[2], expiry(run, options)) end
  return value
end)

command('MGET', '$string $key [$string]', function(run, args)
  return model.map(args, 2, function(key)
    local entry = run:find(key)
    return entry and entry.type == 'string' and entry.value or false
  end)
end)

for _, name in ipairs { 'MSET', 'MSETNX' } do
  command(name, '$string $value $string $value [$string $value]', function(run, args)
    for i = 2, name == 'MSETNX' and #args or 0, 2 do
      if run:find(args[i]) then return 0 end
    end
    for i = 2, #args, 2 do set(run, args[i], args[i + 1]) end
    return name == 'MSET' and 'OK' or 1
  end)
end

for _, row in ipairs { { 'INCR', '' }, { 'DECR', '' }, { 'INCRBY', '$integer' }, { 'DECRBY', '$integer' }, { 'INCRBYFLOAT', '$float' } } do
  command(row[1], '$string ' .. row[2], function(run, args)
    local is_float = row[2] == '$float'
    local sum = model.number(get(run, args[2]) or '0', is_float) + (args[3] or 1) * (row[1]:find '^DECR' and -1 or 1)
    run:edit(args[2], 'string').value = tostring(sum)
    return is_float and tostring(sum) or sum
  end)
end

command('APPEND', '$string $text', function(run, args)
  local entry = run:edit(args[2], 'string', '')
  entry.value = entry.value .. args[3]
  return #entry.value
end)

command('SETRANGE', '$string $offset $text', function(run, args)
  local entry, offset = run:edit(args[2], 'string', ''), tonumber(args[3])
  entry.value = entry.value:sub(1, offset) .. ('\0'):rep(offset - #entry.value) .. args[4] .. entry.value:sub(offset + #args[4] + 1)
  return #entry.value
end)

command('GETRANGE', '$string ($offset $offset|$offset -1|-3 -1)', function(run, args)
  local first, last = tonumber(args[3]), tonumber(args[4])
  return (get(run, args[2]) or ''):sub(first < 0 and first or first + 1, last < 0 and last or last + 1)
end)

command('LCS', '$string $string (LEN|IDX)', function(run, args, options)
  local a, b = unpack(model.map({ args[2], args[3] }, 1, function(key)
    local entry = run:find(key) or { type = 'string', value = '' }
    return entry.type == 'string' and entry.value or model.fail()
  end))
  if #a * #b > 1000000 then model.fail() end -- the limit of lua/redis/lcs.lua; an error ends a script
  if #a * #b > 10000 then return model.anything end
  local above = {}
  for i = 1, b == '' and 0 or #a do
    local row = {}
    for j = 1, #b do row[j] = a:byte(i) == b:byte(j) and (above[j - 1] or 0) + 1 or math.max(above[j] or 0, row[j - 1] or 0) end
    above = row
  end
  local length = above[#b] or 0
  local function are_common(matches)
    local left = length
    for _, match in ipairs(matches) do
      local part = a:sub(match[1][1] + 1, match[1][2] + 1)
      left = part == b:sub(match[2][1] + 1, match[2][2] + 1) and left - #part or -1
    end
    return left == 0
  end
  return options.LEN and length or { 'matches', are_common, 'len', length }
end)
