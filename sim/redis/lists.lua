-- The model of lists.
local model = require 'sim.redis.model'
local command = model.group 'list'

---@param list string[]
---@param side string
---@param item string
local function push(list, side, item) table.insert(list, side == 'LEFT' and 1 or #list + 1, item) end

---@param run sim.Run
---@param key string
---@param side string
---@param count any
---@return string[]
local function pop(run, key, side, count)
  local list, items = run:edit(key, 'list').value, {}
  for i = 1, math.min(#list, count) do items[i] = table.remove(list, side == 'LEFT' and 1 or #list) end
  return items
end

for _, side in ipairs { 'LEFT', 'RIGHT' } do
  local letter = side:sub(1, 1)
  for _, name in ipairs { letter .. 'PUSH', letter .. 'PUSHX' } do
    command(name, '$list {$item}', function(run, args)
      if name:find 'X' and not run:find(args[2], 'list') then return 0 end
      local list = run:edit(args[2], 'list').value
      for i = 3, #args do push(list, side, args[i]) end
      return #list
    end)
  end

  command(letter .. 'POP', '$list [$count]', function(run, args)
    if not run:find(args[2], 'list') then return false end
    local items = pop(run, args[2], side, args[3] or 1)
    return args[3] and items or items[1]
  end)

  command('B' .. letter .. 'POP', '$list [$list] $seconds', function(run, args)
    return run:block(args[#args], function()
      for i = 2, #args - 1 do
        if run:awaited(args[i], 'list') then return { args[i], pop(run, args[i], side, 1)[1] } end
      end
    end)
  end)
end

model.multi_pop(command, 'LMPOP', 'list', '(LEFT|RIGHT)', pop)

---@param run sim.Run
---@param args string[]
---@param from string
---@param to string
---@param seconds? string
---@return any
local function move(run, args, from, to, seconds)
  return run:block(seconds, function()
    if not run:awaited(args[2], 'list') then return nil end
    local target = run:edit(args[3], 'list').value
    local item = pop(run, args[2], from, 1)[1]
    push(target, to, item)
    return item
  end)
end

command('LMOVE', '$list $list (LEFT|RIGHT) (LEFT|RIGHT)', function(run, args) return move(run, args, args[4], args[5]) end)
command('BLMOVE', '$list $list (LEFT|RIGHT) (LEFT|RIGHT) $seconds', function(run, args) return move(run, args, unpack(args, 4)) end)
command('RPOPLPUSH', '$list $list', function(run, args) return move(run, args, 'RIGHT', 'LEFT') end)
command('BRPOPLPUSH', '$list $list $seconds', function(run, args) return move(run, args, 'RIGHT', 'LEFT', args[4]) end)

---@param list string[]
---@param index string
---@return integer
local function place(list, index) return index + (index + 0 < 0 and #list + 1 or 1) end

command('LSET', '$list $index $item', function(run, args)
  local list = run:edit(args[2], 'list').value
  if not list[place(list, args[3])] then model.fail() end
  list[place(list, args[3])] = args[4]
  return 'OK'
end)

command('LTRIM', '$list ($index $index|$count -1|0 -2|1 -2)', function(run, args)
  local entry = run:edit(args[2], 'list')
  entry.value = model.slice(entry.value, args[3], args[4])
  return 'OK'
end)

--- Returns the places of an item, in the order in which a search from one end meets them.
---@param list string[]
---@param item string
---@param is_from_right boolean
---@return integer[]
local function search(list, item, is_from_right)
  local places = model.map(list, 1, function(each, i) return each == item and i or nil end)
  return is_from_right and model.reversed(places) or places
end

command('LINSERT', '$list (BEFORE|AFTER) $member $item', function(run, args)
  local list = run:edit(args[2], 'list').value
  local pivot = search(list, args[4], false)[1]
  if not pivot then return list[1] and -1 or 0 end
  table.insert(list, pivot + (args[3] == 'AFTER' and 1 or 0), args[5])
  return #list
end)

command('LREM', '$list $integer $member', function(run, args)
  local list, count = run:edit(args[2], 'list').value, args[3] + 0
  local places = model.slice(search(list, args[4], count < 0), 0, math.abs(count) - 1)
  table.sort(places)
  for i = #places, 1, -1 do table.remove(list, places[i]) end
  return #places
end)

command('LPOS', '$list $member [RANK (1|2|-1|-2)] [COUNT $count] [MAXLEN $count]', function(run, args, options)
  local rank = tonumber(options.RANK) or 1
  local places = model.slice(search(run:read(args[2], 'list'), args[3], rank < 0), math.abs(rank) - 1, -1)
  local length, most = #run:read(args[2], 'list'), tonumber(options.MAXLEN) or 0
  local indexes = model.map(places, 1, function(each)
    return (most == 0 or (rank < 0 and length + 1 - each or each) <= most) and each - 1 or nil
  end)
  return options.COUNT and model.slice(indexes, 0, options.COUNT - 1) or indexes[1] or false
end)

command('LLEN', '$list', function(run, args) return #run:read(args[2], 'list') end)
command('LRANGE', '$list ($index $index|0 -1)', function(run, args) return model.slice(run:read(args[2], 'list'), args[3], args[4]) end)
command('LINDEX', '$list $index', function(run, args)
  local list = run:read(args[2], 'list')
  return list[place(list, args[3])] or false
end)
