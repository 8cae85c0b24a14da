-- The model of the commands for keys of any type.
local model = require 'sim.redis.model'
local command, map = model.group 'key', model.map

---@param run sim.Run
---@param args string[]
---@param deletes? boolean
---@return integer
local function count(run, args, deletes)
  local found = 0
  for i = 2, #args do
    if run:find(args[i]) then
      found = found + 1
      if deletes then run:put(args[i], nil) end
    end
  end
  return found
end

for _, name in ipairs { 'DEL', 'UNLINK' } do command(name, '$key [$key]', function(run, args) return count(run, args, true) end) end
for _, name in ipairs { 'EXISTS', 'TOUCH' } do command(name, '$key [$key]', function(run, args) return count(run, args) end) end
command('TYPE', '$key', function(run, args) return (run:find(args[2]) or { type = 'none' }).type end)
command('OBJECT', 'REFCOUNT $key', function(run, args) return run:find(args[3]) and 1 or false end)
command('MEMORY', 'USAGE $key', function(run, args)
  local entry = run:find(args[3])
  return entry and model.between(#args[3] + #entry.value, math.huge) or false
end)

for _, name in ipairs { 'RENAME', 'RENAMENX' } do
  command(name, '$key $key', function(run, args)
    local source = run:find(args[2]) or model.fail()
    local moves = args[2] ~= args[3] and (name == 'RENAME' or not run:find(args[3]))
    if moves then
      run:put(args[3], source)
      run:put(args[2], nil)
    end
    return name == 'RENAME' and 'OK' or moves and 1 or 0
  end)
end

command('COPY', '$key $key [REPLACE]', function(run, args, options)
  if args[2] == args[3] then model.fail() end
  local source = run:find(args[2])
  if not source or not options.REPLACE and run:find(args[3]) then return 0 end
  run:put(args[3], source)
  return 1
end)

command('SORT', '$key [ALPHA] [DESC] [LIMIT $count $count] [STORE $list]', function(run, args, options)
  local entry = run:find(args[2]) or { type = 'set', value = {} }
  if entry.type ~= 'list' and entry.type ~= 'set' and entry.type ~= 'zset' then model.fail 'WRONGTYPE' end
  local items, rank = entry.type == 'list' and model.copy(entry.value) or model.sorted_keys(entry.value), {}
  for _, item in ipairs(items) do rank[item] = (options.ALPHA or item == '') and 0 or tonumber(item:match '^%-?%d+$') or model.fail() end
  table.sort(items, function(a, b) return rank[a] < rank[b] or rank[a] == rank[b] and a < b end)
  items = model.limit(options.DESC and model.reversed(items) or items, args)
  if options.STORE then run:put(options.STORE, { type = 'list', value = items }) end
  return options.STORE and #items or items
end)

-- ---- Expiry ----

command = model.group 'expiry'

for _, row in ipairs { { 'EXPIRE', 'EX' }, { 'PEXPIRE', 'PX' }, { 'EXPIREAT', 'EXAT' }, { 'PEXPIREAT', 'PXAT' } } do
  command(row[1], ('$key $%s [[NX|XX|GT|LT]]'):format(row[2]), function(run, args, options)
    local entry, new = run:find(args[2]), run:time(row[2], args[3])
    local old = entry and entry.expires
    if not entry or old and options.NX or not old and (options.XX or options.GT) then return 0 end
    if old and options.GT and not run:decide(new[1] > old[2], new[2] > old[1]) then return 0 end
    if old and options.LT and not run:decide(new[2] < old[1], new[1] < old[2]) then return 0 end
    run:expire(args[2], new)
    return 1
  end)
end

command('PERSIST', '$key', function(run, args)
  if not (run:find(args[2]) or {}).expires then return 0 end
  run:expire(args[2], nil)
  return 1
end)

for _, name in ipairs { 'TTL', 'PTTL', 'EXPIRETIME', 'PEXPIRETIME' } do
  command(name, '$key', function(run, args)
    local entry = run:find(args[2])
    if not (entry and entry.expires) then return entry and -1 or -2 end
    local now, unit = name:find 'TTL' and run.now or { 0, 0 }, name:find '^P' and 1 or 1000
    return model.between(math.floor(math.max(entry.expires[1] - now[2], 0) / unit + 0.5), (entry.expires[2] - now[1]) / unit + 0.5)
  end)
end

-- ---- All keys ----

command = model.group 'keyspace'

---@param run sim.Run
---@param type? string
---@return string[]
local function keys(run, type)
  return map(model.sorted_keys(run.entries), 1, function(key)
    local entry = run:find(key)
    return entry and entry.type == (type or entry.type) and key or nil
  end)
end

command('KEYS', '$pattern', function(run) return keys(run) end)
command('SCAN', '0 MATCH $pattern COUNT 1000 [TYPE $type]', function(run, _, options)
  local is_cut = type(run.reply) == 'table' and run.reply[1] ~= '0' -- large values fill a page
  return is_cut and { model.between(1, math.huge), model.anything } or { '0', keys(run, options.TYPE) }
end)
command('RANDOMKEY', '', function(run)
  if run.reply == false then return keys(run)[1] or false end
  return (run.reply == nil or run:find(run.reply) or run.operation.has_strays and type(run.reply) == 'string') and model.anything or 'a key'
end)
command('DBSIZE', '', function(run)
  local size = #keys(run)
  return model.between(size, run.operation.has_strays and math.huge or size)
end)

for _, name in ipairs { 'FLUSHDB', 'FLUSHALL' } do
  command(name, '[ASYNC]', function(run)
    for _, key in ipairs(keys(run)) do run:put(key, nil) end
    return 'OK'
  end)
end

-- ---- Commands that draw.lua puts in their places itself ----

command = model.group 'none'

for _, name in ipairs { 'TIME', 'SCRIPT', 'FUNCTION' } do command(name, '', function() return model.anything end) end

command('WATCH', '$key [$key]', function(run, args)
  for i = 2, #args do
    run:expire_fields(args[i])
    local was_absent, session = not run:find(args[i]), run:session()
    session.watched = session.watched or {}
    session.watched[args[i]] = session.watched[args[i]] or { was_absent = was_absent }
  end
  return 'OK'
end)

command('UNWATCH', '', function(run)
  run:session().watched = nil
  return 'OK'
end)
