-- flotilla: redis/lists.lua
-- The commands for lists. deque.lua has their rows.
local columns = require 'redis.columns'
local commands = require 'redis.commands'
local deque = require 'redis.deque'
local heads = require 'redis.heads'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local rows = require 'redis.rows'
local stage = require 'redis.stage'
local values = require 'redis.values'
local command = commands.group 'list'

local LEFT, RIGHT = false, true
local SIDES = { left = LEFT, right = RIGHT }
local FEW = 100 -- so many elements are always removed in one call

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
---@param list string[]
---@param reply redis.Reply
---@return redis.Reply?, redis.More?
local function rewrite(call, args, old, list, reply)
  local head = heads.new(call, args[2], 'list')
  head.expires = old.expires
  return stage.store(call, args, args[2], head, deque.lay_out(head, #list), list, reply)
end

-- ---- Pushing and popping ----

--- Pushes more than one call can write, by storing the whole list.
---@param call redis.Call
---@param args string[]
---@param head redis.Head
---@param side boolean
---@return redis.Reply?, redis.More?
local function push_in_steps(call, args, head, side)
  local count, list = #args - 2, {}
  for i = 1, side == LEFT and count or 0 do list[i] = args[#args + 1 - i] end
  for _, value in ipairs(deque.values(call, head, 0, head.count - 1)) do list[#list + 1] = value end
  for i = 1, side == RIGHT and count or 0 do list[head.count + i] = args[i + 2] end
  return rewrite(call, args, head, list, resp.integer(#list))
end

---@param side boolean
---@param find fun(call: redis.Call, key: string, type: redis.Type): redis.Head?
---@return redis.Run
local function push(side, find)
  return function(call, args)
    local head = find(call, args[2], 'list')
    if not head then return resp.ZERO end
    if args[4] and stage.is_needed(call, head.count + #args - 2) then return push_in_steps(call, args, head, side) end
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
---@return redis.Reply
local function pop_one(call, head, side)
  local value = deque.pop(call, head, side)
  heads.save(call, head)
  return resp.bulk(value)
end

---@param call redis.Call
---@param head redis.Head
---@param side boolean
---@param count integer
---@return redis.Reply
local function pop_many(call, head, side, count)
  if count == 0 then return resp.EMPTY end
  count = math.min(count, head.count)
  local reply = resp.bulks(resp.paged(call, head, deque.outermost(call, head, side, count), values.read_page))
  deque.drop(call, head, side, count)
  heads.save(call, head)
  return reply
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
    return commands.block_for(call, 'list', timeout_ms)
  end
end

command('blpop', { arity = -3, flags = 'write noscript blocking', keys = { 1, -2, 1 } }, blocking_pop(LEFT))
command('brpop', { arity = -3, flags = 'write noscript blocking', keys = { 1, -2, 1 } }, blocking_pop(RIGHT))

---@param call redis.Call
---@param keys string[]
---@param side boolean
---@param count integer
---@return redis.Reply? reply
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
  return commands.block_for(call, 'list', timeout_ms)
end)

--- Moves an element from the list args[2] to the list args[3].
---@param call redis.Call
---@param args string[]
---@param from boolean
---@param to boolean
---@param timeout? string
---@return redis.Reply?, redis.More?
local function move(call, args, from, to, timeout)
  local timeout_ms = timeout and parse.timeout(timeout)
  local source = commands.find_awaited(call, args[2], 'list')
  if not source and timeout_ms and not call.is_atomic then return commands.block_for(call, 'list', timeout_ms) end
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
  if index >= 0 and index < head.count then return deque.at(call, head, index) end
end

command('lindex', { arity = 3, flags = 'readonly' }, function(call, args)
  local head = heads.find(call, args[2], 'list')
  local row = head and row_at(call, head, args[3])
  return head and row and resp.bulk(values.read(call, head, row.key, row.value)) or call.resp.null
end)

command('lset', { arity = 4, flags = 'write denyoom' }, function(call, args)
  local head = heads.find(call, args[2], 'list')
  if not head then return resp.error 'ERR no such key' end
  local row = row_at(call, head, args[3])
  if not row then return resp.error 'ERR index out of range' end
  if row.value == '' then values.release(call, head, row.key) end
  values.put(call, head, row.key, args[4])
  heads.save(call, head)
  return resp.OK
end)

command('lrange', { arity = 4, flags = 'readonly' }, function(call, args)
  local start, stop = parse.integer(args[3]), parse.integer(args[4])
  local head = heads.find(call, args[2], 'list')
  if not head then return resp.EMPTY end
  start, stop = parse.range(start, stop, head.count)
  if start > stop then return resp.EMPTY end
  local range = deque.from(call, head, start)
  local written, left = columns.write(call, head, range, stop - start + 1, nil, 'value')
  return resp.after(written, resp.bulks(resp.paged(call, head, rows.pages(call.tx, range, left), values.read_page)))
end)

command('ltrim', { arity = 4, flags = 'write' }, function(call, args)
  local start, stop = parse.integer(args[3]), parse.integer(args[4])
  local head = heads.find(call, args[2], 'list')
  if not head then return resp.OK end
  start, stop = parse.range(start, stop, head.count)
  if start > stop then
    heads.delete(call, head)
    return resp.OK
  end
  local behind = head.count - 1 - stop
  if deque.is_sparse(head) and start + behind > FEW then -- a dense list leaves its rows to the timer
    local others = stage.survivors(call, head, start + behind, 0, stop - start + 1, function()
      return deque.values(call, head, start, stop)
    end)
    if others then return rewrite(call, args, head, others, resp.OK) end
  end
  deque.drop(call, head, LEFT, start)
  deque.drop(call, head, RIGHT, behind)
  heads.save(call, head)
  return resp.OK
end)

-- ---- By value ----

command('linsert', { arity = 5, flags = 'write denyoom' }, function(call, args)
  local place, value = args[3]:lower(), args[5]
  if place ~= 'before' and place ~= 'after' then resp.fail(parse.SYNTAX) end
  local head = heads.find(call, args[2], 'list')
  if not head then return resp.ZERO end
  local next_row, pivot, confirm = deque.each(call, head, LEFT), values.search(call, head, args[4])
  local left, right, index = nil, next_row(), 0 -- the neighbours of the new element, and its index
  while right and (right.value ~= pivot or confirm and not confirm(right.key)) do
    left, right, index = right, next_row(), index + 1
  end
  if not right then return resp.integer(-1) end
  if place == 'after' then left, right, index = right, next_row(), index + 1 end

  if not left or not right then
    deque.push(call, head, not right, args, 5)
  elseif not deque.insert(call, head, left, right, value) then
    local list = deque.values(call, head, 0, head.count - 1)
    table.insert(list, index + 1, value)
    return rewrite(call, args, head, list, resp.integer(#list))
  end
  heads.save(call, head)
  return resp.integer(head.count)
end)

--- Returns the elements of a list but those in some rows.
---@param call redis.Call
---@param head redis.Head
---@param unwanted string[]
---@return string[]
---@return integer bytes
local function elements_without(call, head, unwanted)
  local is_unwanted, list, bytes = {}, {}, 0
  for _, row in ipairs(unwanted) do is_unwanted[row] = true end
  for row in deque.each(call, head, LEFT) do
    if not is_unwanted[row.key] then
      list[#list + 1] = values.read(call, head, row.key, row.value)
      bytes = bytes + #list[#list]
    end
  end
  return list, bytes
end

command('lrem', { arity = 4, flags = 'write' }, function(call, args)
  local count = parse.integer(args[3])
  local head = heads.find(call, args[2], 'list')
  if not head then return resp.ZERO end
  local side, wanted, found, outermost = count < 0, math.abs(count), {}, nil
  local sought, confirm = values.search(call, head, args[4])
  for row in deque.each(call, head, side) do
    outermost = outermost or row.key
    if row.value == sought and (not confirm or confirm(row.key)) then
      found[#found + 1] = row.key
      if #found == wanted then break end
    end
  end
  if #found == 0 then return resp.ZERO end
  local others = #found > FEW and stage.survivors(call, head, #found, 0, head.count - #found, function()
    return elements_without(call, head, found)
  end)
  if others then return rewrite(call, args, head, others, resp.integer(#found)) end
  deque.remove(call, head, found, outermost --[[@as string]], side)
  heads.save(call, head)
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
    local sought, confirm = values.search(call, head, args[3])
    for row in deque.each(call, head, side) do
      local matches = row.value == sought and (not confirm or confirm(row.key))
      if matches and skips > 0 then
        skips = skips - 1
      elseif matches then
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
