-- flotilla: redis/lists.lua
-- The commands for lists. deque.lua has their rows.
local commands = require 'redis.commands'
local deque = require 'redis.deque'
local heads = require 'redis.heads'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local stage = require 'redis.stage'
local command = commands.group 'list'

local LEFT, RIGHT = false, true
local SIDES = { left = LEFT, right = RIGHT }
local DELETES_MAX = 4000 -- to remove more rows from a list, a command writes the others anew

---@param word string
---@return boolean is_right
local function side_of(word)
  local side = SIDES[word:lower()]
  if side == nil then resp.fail(parse.SYNTAX) end
  return side == RIGHT
end

--- Replaces the elements of the list args[2].
---@param call redis.Call
---@param args string[]
---@param old redis.Head
---@param values string[]
---@param reply string
---@return string?, redis.More?
local function rewrite(call, args, old, values, reply)
  local head = heads.new(call, args[2], 'list')
  head.expires = old.expires
  return stage.store(call, args, args[2], head, deque.lay_out(head, #values), values, reply)
end

-- ---- Pushing and popping ----

--- Pushes more than one call can write, by storing the whole list. Returns false if there is no need, or it is too long.
---@param call redis.Call
---@param args string[]
---@param head redis.Head
---@param side boolean
---@return string|false|nil, redis.More?
local function push_in_steps(call, args, head, side)
  local count, bytes, values = #args - 2, 0, {}
  for i = 3, #args do bytes = bytes + 16 + #args[i] end
  if not stage.is_needed(call, head, count, bytes, head.count + count) then return false end
  for i = 1, side == LEFT and count or 0 do values[i] = args[#args + 1 - i] end
  for _, value in ipairs(deque.values(call, head, 0, head.count - 1)) do values[#values + 1] = value end
  for i = 1, side == RIGHT and count or 0 do values[head.count + i] = args[i + 2] end
  return rewrite(call, args, head, values, resp.integer(#values))
end

---@param side boolean
---@param find fun(call: redis.Call, key: string, type: redis.Type): redis.Head?
---@return redis.Run
local function push(side, find)
  return function(call, args)
    local head = find(call, args[2], 'list')
    if not head then return resp.ZERO end
    if args[4] then
      local reply, unfinished = push_in_steps(call, args, head, side)
      if reply ~= false then return reply, unfinished end
    end
    deque.push(call, head, side, args, 3)
    heads.save(call, head)
    return resp.integer(head.count)
  end
end

command('lpush', { arity = -3, flags = 'write denyoom fast' }, push(LEFT, heads.open))
command('rpush', { arity = -3, flags = 'write denyoom fast' }, push(RIGHT, heads.open))
command('lpushx', { arity = -3, flags = 'write denyoom fast' }, push(LEFT, heads.find))
command('rpushx', { arity = -3, flags = 'write denyoom fast' }, push(RIGHT, heads.find))

---@param call redis.Call
---@param head redis.Head
---@param side boolean
---@return string reply
local function pop_one(call, head, side)
  local value = deque.pop(call, head, side)
  heads.save(call, head)
  return resp.bulk(value)
end

---@param call redis.Call
---@param head redis.Head
---@param side boolean
---@param count integer
---@return string reply
local function pop_many(call, head, side, count)
  if count == 0 then return resp.EMPTY end
  count = math.min(count, head.count)
  local start, replies = side == RIGHT and head.count - count or 0, {}
  local values = deque.values(call, head, start, start + count - 1)
  for i = 1, count do replies[i] = resp.bulk(values[side == RIGHT and count + 1 - i or i]) end
  deque.drop(call, head, side, count)
  heads.save(call, head)
  return resp.array(replies)
end

---@param side boolean
---@return redis.Run
local function pop(side)
  return function(call, args)
    if args[4] then resp.fail(resp.wrong_arity(args[1])) end
    local count = args[3] and parse.count(args[3])
    local head = heads.find(call, args[2], 'list')
    if not head then return count and call.resp.null_array or call.resp.null end
    return count and pop_many(call, head, side, count) or pop_one(call, head, side)
  end
end

command('lpop', { arity = -2, flags = 'write fast' }, pop(LEFT))
command('rpop', { arity = -2, flags = 'write fast' }, pop(RIGHT))

---@param side boolean
---@return redis.Run
local function blocking_pop(side)
  return function(call, args)
    local timeout_ms = parse.timeout(args[#args])
    for i = 2, #args - 1 do
      local head = commands.find_awaited(call, args[i], 'list')
      if head then return resp.array { resp.bulk(args[i]), pop_one(call, head, side) } end
    end
    return commands.block(call, timeout_ms, call.resp.null_array)
  end
end

command('blpop', { arity = -3, flags = 'write noscript blocking', keys = { 1, -2, 1 } }, blocking_pop(LEFT))
command('brpop', { arity = -3, flags = 'write noscript blocking', keys = { 1, -2, 1 } }, blocking_pop(RIGHT))

---@param call redis.Call
---@param keys string[]
---@param side boolean
---@param count integer
---@return string? reply
local function pop_first(call, keys, side, count)
  for _, key in ipairs(keys) do
    local head = commands.find_awaited(call, key, 'list')
    if head then return resp.array { resp.bulk(key), pop_many(call, head, side, count) } end
  end
end

command('lmpop', { arity = -4, flags = 'write movablekeys', keys = { count = 1 } }, function(call, args)
  return pop_first(call, parse.multi_pop(args, 2, SIDES)) or call.resp.null_array
end)

command('blmpop', { arity = -5, flags = 'write blocking movablekeys', keys = { count = 2 } }, function(call, args)
  local keys, side, count = parse.multi_pop(args, 3, SIDES)
  local timeout_ms = parse.timeout(args[2])
  local reply = pop_first(call, keys, side, count)
  if reply then return reply end
  return commands.block(call, timeout_ms, call.resp.null_array)
end)

--- Moves an element from the list args[2] to the list args[3].
---@param call redis.Call
---@param args string[]
---@param from boolean
---@param to boolean
---@param timeout? string
---@return string?, redis.More?
local function move(call, args, from, to, timeout)
  local timeout_ms = timeout and parse.timeout(timeout)
  local source = commands.find_awaited(call, args[2], 'list')
  if not source and timeout_ms and not call.is_atomic then return commands.block(call, timeout_ms, call.resp.null_array) end
  if not source then return call.resp.null end
  local target = args[3] == args[2] and source or heads.open(call, args[3], 'list')
  local value = deque.pop(call, source, from)
  deque.push(call, target, to, { value }, 1)
  heads.save(call, target)
  if target ~= source then heads.save(call, source) end
  return resp.bulk(value)
end

local TWO_KEYS = { 1, 2, 1 }

command('lmove', { arity = 5, flags = 'write denyoom', keys = TWO_KEYS }, function(call, args)
  return move(call, args, side_of(args[4]), side_of(args[5]))
end)

command('blmove', { arity = 6, flags = 'write denyoom noscript blocking', keys = TWO_KEYS }, function(call, args)
  return move(call, args, side_of(args[4]), side_of(args[5]), args[6])
end)

command('rpoplpush', { arity = 3, flags = 'write denyoom', keys = TWO_KEYS }, function(call, args)
  return move(call, args, RIGHT, LEFT)
end)

command('brpoplpush', { arity = 4, flags = 'write denyoom noscript blocking', keys = TWO_KEYS }, function(call, args)
  return move(call, args, RIGHT, LEFT, args[4])
end)

-- ---- By index ----

command('llen', { arity = 2, flags = 'readonly fast' }, commands.length 'list')

---@param call redis.Call
---@param head redis.Head
---@param text string an index, which counts from the end if it is negative
---@return flotilla.TxRow?
local function row_at(call, head, text)
  local index = parse.integer(text)
  if index < 0 then index = index + head.count end
  if index >= 0 and index < head.count then return deque.slice(call, head, index, index)[1] end
end

command('lindex', { arity = 3, flags = 'readonly' }, function(call, args)
  local head = heads.find(call, args[2], 'list')
  local row = head and row_at(call, head, args[3])
  return row and resp.bulk(row.value) or call.resp.null
end)

command('lset', { arity = 4, flags = 'write denyoom' }, function(call, args)
  local head = heads.find(call, args[2], 'list')
  if not head then return resp.error 'ERR no such key' end
  local row = row_at(call, head, args[3])
  if not row then return resp.error 'ERR index out of range' end
  call.tx:put(row.key, args[4])
  heads.save(call, head)
  return resp.OK
end)

command('lrange', { arity = 4, flags = 'readonly' }, function(call, args)
  local start, stop = parse.integer(args[3]), parse.integer(args[4])
  local head = heads.find(call, args[2], 'list')
  return head and resp.bulks(deque.values(call, head, parse.range(start, stop, head.count))) or resp.EMPTY
end)

command('ltrim', { arity = 4, flags = 'write' }, function(call, args)
  local start, stop = parse.integer(args[3]), parse.integer(args[4])
  local head = heads.find(call, args[2], 'list')
  if not head then return resp.OK end
  start, stop = parse.range(start, stop, head.count)
  local behind = head.count - 1 - stop
  if start > stop then
    heads.delete(call, head)
  elseif deque.is_sparse(head) and start + behind > DELETES_MAX then
    return rewrite(call, args, head, deque.values(call, head, start, stop), resp.OK)
  else
    deque.drop(call, head, LEFT, start)
    deque.drop(call, head, RIGHT, behind)
    heads.save(call, head)
  end
  return resp.OK
end)

-- ---- By value ----

command('linsert', { arity = 5, flags = 'write denyoom' }, function(call, args)
  local place, pivot, value = args[3]:lower(), args[4], args[5]
  if place ~= 'before' and place ~= 'after' then resp.fail(parse.SYNTAX) end
  local head = heads.find(call, args[2], 'list')
  if not head then return resp.ZERO end
  local next_row = deque.each(call, head, LEFT)
  local left, right, index = nil, next_row(), 0 -- the neighbours of the new element, and its index
  while right and right.value ~= pivot do left, right, index = right, next_row(), index + 1 end
  if not right then return resp.integer(-1) end
  if place == 'after' then left, right, index = right, next_row(), index + 1 end

  if not left or not right then
    deque.push(call, head, not right, args, 5)
  elseif not deque.insert(call, head, left, right, value) then
    local values = deque.values(call, head, 0, head.count - 1)
    table.insert(values, index + 1, value)
    return rewrite(call, args, head, values, resp.integer(#values))
  end
  heads.save(call, head)
  return resp.integer(head.count)
end)

command('lrem', { arity = 4, flags = 'write' }, function(call, args)
  local count, value = parse.integer(args[3]), args[4]
  local head = heads.find(call, args[2], 'list')
  if not head then return resp.ZERO end
  local side, wanted, found, outermost = count < 0, math.abs(count), {}, nil
  for row in deque.each(call, head, side) do
    outermost = outermost or row
    if row.value == value then
      found[#found + 1] = row
      if #found == wanted then break end
    end
  end
  if #found > DELETES_MAX then
    local is_found, kept = {}, {}
    for _, row in ipairs(found) do is_found[row.key] = true end
    for row in deque.each(call, head, LEFT) do kept[#kept + 1] = not is_found[row.key] and row.value or nil end
    return rewrite(call, args, head, kept, resp.integer(#found))
  elseif found[1] then
    deque.remove(call, head, found, outermost --[[@as flotilla.TxRow]], side)
    heads.save(call, head)
  end
  return resp.integer(#found)
end)

---@param args string[]
---@return integer rank
---@return integer? count 0: all
---@return integer length_max 0: no limit
local function read_lpos_options(args)
  local rank, count, length_max = 1, nil, 0
  for i = 4, #args, 2 do
    local option, value = args[i]:lower(), args[i + 1]
    if value and option == 'rank' then
      rank = parse.negatable(value)
      if rank == 0 then
        resp.fail("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... "
          .. 'or use negative to start from the end of the list')
      end
    elseif value and option == 'count' then
      count = parse.at_least(value, 0, "ERR COUNT can't be negative")
    elseif value and option == 'maxlen' then
      length_max = parse.at_least(value, 0, "ERR MAXLEN can't be negative")
    else
      resp.fail(parse.SYNTAX)
    end
  end
  return rank, count, length_max
end

command('lpos', { arity = -3, flags = 'readonly' }, function(call, args)
  local rank, count, length_max = read_lpos_options(args)
  local head, found = heads.find(call, args[2], 'list'), {}
  if head then
    local side, skips, passed = rank < 0, math.abs(rank) - 1, 0
    for row in deque.each(call, head, side) do
      if row.value == args[3] and skips > 0 then
        skips = skips - 1
      elseif row.value == args[3] then
        found[#found + 1] = resp.integer(side == RIGHT and head.count - 1 - passed or passed)
        if #found == (count or 1) then break end
      end
      passed = passed + 1
      if passed == length_max then break end
    end
  end
  return count and resp.array(found) or found[1] or call.resp.null
end)

return {}
