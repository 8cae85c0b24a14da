-- The model of hashes.
local model = require 'sim.redis.model'
local command, map, sorted_keys = model.group 'hash', model.map, model.sorted_keys

for _, name in ipairs { 'HSET', 'HMSET' } do
  command(name, '$hash {$member $value}', function(run, args)
    local hash, added = run:edit(args[2], 'hash').value, 0
    for i = 3, #args, 2 do added, hash[args[i]] = added + (hash[args[i]] and 0 or 1), args[i + 1] end
    return name == 'HSET' and added or 'OK'
  end)
end

command('HSETNX', '$hash $member $value', function(run, args)
  if run:read(args[2], 'hash')[args[3]] then return 0 end
  run:edit(args[2], 'hash').value[args[3]] = args[4]
  return 1
end)

command('HDEL', '$hash {$member}', function(run, args) return model.remove(run, args, 'hash') end)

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
