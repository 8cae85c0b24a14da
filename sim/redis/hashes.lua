-- The model of hashes.
local model = require 'sim.redis.model'
local map, sorted_keys = model.map, model.sorted_keys

--- Like model.group(), but a command first lets the fields of its hash expire.
---@param type string
---@return fun(name: string, form: string, body: fun(run: sim.Run, args: string[], options: table<string, string>): any)
local function group(type)
  return function(name, form, body)
    model.group(type)(name, form, function(run, args, options)
      run:expire_fields(args[2])
      return body(run, args, options)
    end)
  end
end

local command = group 'hash'

---@param entry sim.Entry
---@param field string
local function persist(entry, field)
  if entry.deadlines then entry.deadlines[field] = nil end
end

for _, name in ipairs { 'HSET', 'HMSET' } do
  command(name, '$hash {$member $value}', function(run, args)
    local entry, added = run:edit(args[2], 'hash'), 0
    for i = 3, #args, 2 do
      added, entry.value[args[i]] = added + (entry.value[args[i]] and 0 or 1), args[i + 1]
      persist(entry, args[i])
    end
    return name == 'HSET' and added or 'OK'
  end)
end

command('HSETNX', '$hash $member $value', function(run, args)
  if run:read(args[2], 'hash')[args[3]] then return 0 end
  run:edit(args[2], 'hash').value[args[3]] = args[4]
  return 1
end)

command('HDEL', '$hash {$member}', function(run, args)
  for i = 3, #args do persist(run:edit(args[2], 'hash'), args[i]) end
  return model.remove(run, args, 'hash')
end)

for _, row in ipairs { { 'HINCRBY', '$integer' }, { 'HINCRBYFLOAT', '$float' } } do
  command(row[1], '$hash $member ' .. row[2], function(run, args)
    local is_float = row[2] == '$float'
    local sum = model.number(run:read(args[2], 'hash')[args[3]] or '0', is_float) + args[4]
    run:edit(args[2], 'hash').value[args[3]] = tostring(sum)
    return is_float and tostring(sum) or sum
  end)
end

--- Returns the items of a list in groups of `size`, as one text that does not depend on the order of the groups.
---@param list string[]
---@param size integer
---@return string
local function unordered(list, size)
  local groups = {}
  for i = 1, #list, size do groups[#groups + 1] = table.concat(list, '=', i, i + size - 1) end
  table.sort(groups)
  return table.concat(groups, ' ')
end

---@param name string
---@param form string
---@param reply fun(hash: table<string, string>, args: string[]): any
local function reading(name, form, reply)
  command(name, '$hash ' .. form, function(run, args) return reply(run:read(args[2], 'hash'), args) end)
end

reading('HGET', '$member', function(hash, args) return hash[args[3]] or false end)
reading('HMGET', '{$member}', function(hash, args) return map(args, 3, function(field) return hash[field] or false end) end)
reading('HEXISTS', '$member', function(hash, args) return hash[args[3]] and 1 or 0 end)
reading('HSTRLEN', '$member', function(hash, args) return #(hash[args[3]] or '') end)
reading('HLEN', '', function(hash) return #sorted_keys(hash) end)
command('HSCAN', '$hash 0 [NOVALUES]', function(run, args)
  return model.scan(run:read(args[2], 'hash'), not args[4] and tostring or nil, run.operation.may_be_cut)
end)
reading('HRANDFIELD', '$integer', function(hash, args) return model.some_of(hash, args[3] + 0) end)

for _, name in ipairs { 'HKEYS', 'HVALS', 'HGETALL' } do
  reading(name, '', function(hash)
    local list, size = {}, name == 'HGETALL' and 2 or 1
    for field, value in pairs(hash) do
      list[#list + 1] = name ~= 'HVALS' and field or nil
      list[#list + 1] = name ~= 'HKEYS' and value or nil
    end
    return function(reply)
      return type(reply) == 'table' and not reply.err and #reply == #list and unordered(reply, size) == unordered(list, size)
    end
  end)
end

-- ---- Fields that expire ----

command = group 'deadline'

local FIELDS = 'FIELDS (1 $member|2 $member $member|4 $member $member $member $member)'

---@param args string[]
---@return integer index
local function first_field(args) return map(args, 3, function(word, i) return word == 'FIELDS' and i + 2 or nil end)[1] end

--- Returns a reply for each field of a command.
---@param run sim.Run
---@param args string[]
---@param reply fun(field: string, deadline: number[]?, value: string): any for one that exists
---@return any[]
local function for_fields(run, args, reply)
  local absent = not args[1]:find '^HGET' and -2
  return map(args, first_field(args), function(field)
    local entry = run:find(args[2], 'hash')
    return entry and entry.value[field] and reply(field, (entry.deadlines or {})[field], entry.value[field]) or absent
  end)
end

--- Returns a function that gives a field a deadline, and returns whether that has passed.
---@param run sim.Run
---@param key string
---@param time number[]
---@return fun(field: string): boolean
local function expire_at(run, key, time)
  local has_passed
  time[3] = time[1] == time[2] and 0 or run:number()
  return function(field)
    if has_passed == nil then has_passed = run:has_passed(time) end
    local entry = run:edit(key, 'hash')
    entry.deadlines = entry.deadlines or {}
    entry.deadlines[field] = not has_passed and time or nil
    if has_passed then entry.value[field] = nil end
    return has_passed
  end
end

for name, unit in ('HEXPIRE EX HPEXPIRE PX HEXPIREAT EXAT HPEXPIREAT PXAT'):gmatch '(%u+) (%u+)' do
  command(name, ('$hash $%s [[NX|XX|GT|LT]] %s'):format(unit, FIELDS), function(run, args, options)
    local new = run:time(unit, args[3])
    local expire = expire_at(run, args[2], new)
    return for_fields(run, args, function(field, old)
      if old and options.NX or not old and (options.XX or options.GT) then return 0 end
      if old and options.GT and not run:decide(new[1] > old[2], new[2] > old[1]) then return 0 end
      if old and options.LT and not run:decide(new[2] < old[1], new[1] < old[2]) then return 0 end
      return expire(field) and 2 or 1
    end)
  end)
end

local EXPIRY = 'EX $EX|PX $PX|EXAT $EXAT|PXAT $PXAT'
local PAIRS = 'FIELDS (1 $member $value|3 $member $value $member $value $member $value)'

--- Like expire_at(), if the first option of a command is a time.
---@param run sim.Run
---@param args string[]
---@return (fun(field: string): boolean)?
local function expiry(run, args) return args[3]:find '^[EP]X' and expire_at(run, args[2], run:time(args[3], args[4])) end

command('HGETEX', ('$hash (|PERSIST|%s) %s'):format(EXPIRY, FIELDS), function(run, args, options)
  local expire = expiry(run, args)
  return for_fields(run, args, function(field, deadline, value)
    if expire then expire(field) end
    if deadline and options.PERSIST then persist(run:edit(args[2], 'hash'), field) end
    return value
  end)
end)

command('HSETEX', ('$hash (|KEEPTTL|%s) [FNX|FXX] %s'):format(EXPIRY, PAIRS), function(run, args, options)
  local old, expire = run:read(args[2], 'hash'), expiry(run, args)
  for i = first_field(args), #args, 2 do
    if options[old[args[i]] and 'FNX' or 'FXX'] then return 0 end
  end
  local entry = run:edit(args[2], 'hash')
  for i = first_field(args), #args, 2 do
    entry.value[args[i]] = args[i + 1]
    if not options.KEEPTTL then persist(entry, args[i]) end
    if expire then expire(args[i]) end
  end
  return 1
end)

group 'hash'('HGETDEL', '$hash ' .. FIELDS, function(run, args)
  return for_fields(run, args, function(field, _, value)
    local entry = run:edit(args[2], 'hash')
    entry.value[field] = nil
    persist(entry, field)
    return value
  end)
end)

command('HPERSIST', '$hash ' .. FIELDS, function(run, args)
  return for_fields(run, args, function(field, deadline)
    if deadline then persist(run:edit(args[2], 'hash'), field) end
    return deadline and 1 or -1
  end)
end)

for _, name in ipairs { 'HTTL', 'HPTTL', 'HEXPIRETIME', 'HPEXPIRETIME' } do
  command(name, '$hash ' .. FIELDS, function(run, args)
    local now, unit = name:find 'TTL' and run.now or { 0, 0 }, name:find '^HP' and 1 or 1000
    return for_fields(run, args, function(_, time)
      return time and model.between(math.ceil(math.max(time[1] - now[2], 1) / unit), math.ceil((time[2] - now[1]) / unit)) or -1
    end)
  end)
end
