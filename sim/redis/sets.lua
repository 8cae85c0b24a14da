-- The model of sets. Each member has the score 1, as in ZUNION.
local model = require 'sim.redis.model'
local command, sorted_keys = model.group 'set', model.sorted_keys

command('SADD', '$set {$member}', function(run, args)
  local set, added = run:edit(args[2], 'set').value, 0
  for i = 3, #args do added, set[args[i]] = added + (set[args[i]] and 0 or 1), 1 end
  return added
end)

command('SREM', '$set {$member}', function(run, args) return model.remove(run, args, 'set') end)

command('SMOVE', '$set $set $member', function(run, args)
  local source = run:find(args[2], 'set')
  if source then run:find(args[3], 'set') end
  if not (source and source.value[args[4]]) then return 0 end
  run:edit(args[2], 'set').value[args[4]] = nil
  run:edit(args[3], 'set').value[args[4]] = 1
  return 1
end)

command('SPOP', '$set [$count]', function(run, args)
  local set, popped = run:edit(args[2], 'set').value, {}
  local named = type(run.reply) == 'table' and run.reply or { run.reply }
  for i = 1, math.min(tonumber(args[3]) or 1, #sorted_keys(set)) do
    local members = sorted_keys(set)
    popped[i] = set[named[i]] and named[i] or members[run.reply == nil and run:choose(#members) or 1]
    set[popped[i]] = nil
  end
  return args[3] and popped or popped[1] or false
end)

---@param name string
---@param form string
---@param reply fun(set: table<string, integer>, args: string[]): any
local function reading(name, form, reply)
  command(name, '$set ' .. form, function(run, args) return reply(run:read(args[2], 'set'), args) end)
end

reading('SCARD', '', function(set) return #sorted_keys(set) end)
reading('SISMEMBER', '$member', function(set, args) return set[args[3]] or 0 end)
reading('SMISMEMBER', '{$member}', function(set, args) return model.map(args, 3, function(member) return set[member] or 0 end) end)
reading('SMEMBERS', '', function(set) return model.some_of(set, math.huge) end)
reading('SSCAN', '0 COUNT 100', function(set) return model.scan(set) end)
reading('SRANDMEMBER', '$integer', function(set, args) return model.some_of(set, args[3] + 0) end)

for _, operation in ipairs { 'UNION', 'INTER', 'DIFF' } do
  local function combine(run, args, first)
    return model.combine(operation, model.map(args, first, function(key) return run:read(key, 'set') end), math.max)
  end
  command('S' .. operation, '$set $set [$set]', function(run, args) return model.some_of(combine(run, args, 2), math.huge) end)
  command('S' .. operation .. 'STORE', '$set $set $set [$set]', function(run, args)
    local set = combine(run, args, 3)
    run:put(args[2], { type = 'set', value = set })
    return #sorted_keys(set)
  end)
end

command('SINTERCARD', '2 $set $set [LIMIT (1|2)]', function(run, args, options)
  local common = model.combine('INTER', { run:read(args[3], 'set'), run:read(args[4], 'set') }, math.max)
  return math.min(#sorted_keys(common), tonumber(options.LIMIT) or math.huge)
end)
