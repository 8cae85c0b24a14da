-- flotilla: redis/sort.lua
-- SORT: the elements of a list, set or sorted set, ordered by themselves or by the keys that they name.
local deadlines = require 'redis.deadlines'
local deque = require 'redis.deque'
local name_of = require('redis.elements').name
local hashes = require 'redis.hashes'
local heads = require 'redis.heads'
local packed = require 'redis.packed'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local rights = require 'redis.rights'
local sets = require 'redis.sets'
local stage = require 'redis.stage'
local texts = require 'redis.texts'
local zsets = require 'redis.zsets'
local command = require('redis.commands').group 'generic'

---@class redis.Sort
---@field by? string
---@field gets string[]
---@field offset integer
---@field count integer negative: all
---@field is_descending? boolean
---@field is_alpha? boolean
---@field store? string

---@param args string[]
---@param may_store boolean
---@return redis.Sort
local function read_options(args, may_store)
  local sort, i = { gets = {}, offset = 0, count = -1 }, 3
  while args[i] do
    local word, value = args[i]:lower(), args[i + 1]
    if word == 'asc' or word == 'desc' then
      sort.is_descending = word == 'desc'
    elseif word == 'alpha' then
      sort.is_alpha = true
    elseif word == 'limit' and args[i + 2] then
      sort.offset, sort.count, i = math.max(parse.integer(value), 0), parse.integer(args[i + 2]), i + 2
    elseif value and word == 'get' then
      sort.gets[#sort.gets + 1], i = value, i + 1
    elseif value and word == 'by' then
      sort.by, i = value, i + 1
    elseif value and word == 'store' and may_store then
      sort.store, i = value, i + 1
    else
      resp.fail(parse.SYNTAX)
    end
    i = i + 1
  end
  return sort
end

--- Returns what a pattern names for each element: # itself, weight:* a string, and user:*->age a field of a hash. The
--- rows are read together, because they may be in other regions.
---@param call redis.Call
---@param pattern string
---@param elements string[]
---@return table<string, string> by element
local function look_up(call, pattern, elements)
  local found, before, after = {}, pattern:match '^([^*]*)%*(.*)'
  if not before then
    for _, element in ipairs(pattern == '#' and elements or {}) do found[element] = element end
    return found
  end
  local rest, field = after:match '^(.-)%->(.+)'
  local keys, owners, field_rows, owner_of, head_of = {}, {}, {}, {}, {}
  for _, element in ipairs(elements) do
    local key = before .. element .. (rest or after)
    if call.session.rights and not rights.cover(call.session.rights.read, key) then resp.fail(rights.DENIED) end
    if #heads.row(key) <= heads.ROW_MAX then keys[#keys + 1], owners[#keys + 1] = key, element end
  end
  for i, head in heads.each(call, keys, 1, 1) do
    if head and head.type == 'string' and not field then
      found[owners[i]] = texts.read(call, head)
    elseif head and head.type == 'hash' and field then
      owner_of[#owner_of + 1], head_of[#head_of + 1] = owners[i], head
      if not packed.holds(head) then field_rows[#field_rows + 1] = head.prefix .. name_of(field) end
    end
  end
  call.tx:get_many(field_rows)
  for i, head in ipairs(head_of) do
    if deadlines.exist(head) then deadlines.advance(call, head) end
    found[owner_of[i]] = hashes.get(call, head, field)
  end
  return found
end

---@param call redis.Call
---@param key string
---@return string[]
---@return redis.Type?
local function elements_of(call, key)
  local head = heads.find(call, key)
  if not head then return {} end
  if head.type == 'list' then return (deque.values(call, head, 0, head.count - 1)), head.type end
  if head.type ~= 'set' and head.type ~= 'zset' then resp.fail(heads.WRONG_TYPE) end
  return (head.type == 'set' and sets or zsets).members(call, head), head.type
end

--- Sorts in ascending order. Equal weights leave the order to the elements.
---@param call redis.Call
---@param sort redis.Sort
---@param elements string[]
local function order(call, sort, elements)
  local weights, named = {}, look_up(call, sort.by or '#', elements)
  for _, element in ipairs(elements) do
    local text = named[element]
    if sort.is_alpha then
      weights[element] = text and '+' .. text or '' -- what is missing comes before the empty string
    else
      local number = (text or ''):gsub('^%s+(%S)', '%1')
      weights[element] = number == '' and 0 or parse.float(number, "ERR One or more scores can't be converted into double")
    end
  end
  table.sort(elements, function(a, b)
    if weights[a] ~= weights[b] then return weights[a] < weights[b] end
    return a < b
  end)
end

---@param may_store boolean
---@return redis.Run
local function run(may_store)
  return function(call, args)
    local sort = read_options(args, may_store)
    local elements, type = elements_of(call, args[2])
    local is_sorted = not sort.by or sort.by:find('*', 1, true)
    if not is_sorted and type == 'set' and (sort.store or call.is_script) then -- a set has no order of its own
      is_sorted, sort.by, sort.is_alpha = true, nil, true
    end
    if is_sorted then order(call, sort, elements) end
    local is_reversed = sort.is_descending and (is_sorted or type ~= 'set')

    local chosen, columns, results = {}, {}, {}
    for i = sort.offset + 1, sort.count < 0 and #elements or math.min(sort.offset + sort.count, #elements) do
      chosen[#chosen + 1] = elements[is_reversed and #elements + 1 - i or i]
    end
    for i, pattern in ipairs(sort.gets[1] and sort.gets or { '#' }) do columns[i] = look_up(call, pattern, chosen) end
    for _, element in ipairs(chosen) do
      for _, column in ipairs(columns) do
        local text = column[element]
        results[#results + 1] = sort.store and (text or '') or text and resp.bulk(text) or call.resp.null
      end
    end
    if not sort.store then return resp.array(results) end
    local head = heads.new(call, sort.store, 'list')
    return stage.store(call, args, sort.store, head, deque.lay_out(head, #results), results, resp.integer(#results))
  end
end

---@param args string[]
---@return string[]
local function find_store(args)
  local is_valid, sort = pcall(read_options, args, true)
  return { is_valid and sort.store or nil }
end

command('sort', { arity = -2, flags = 'write denyoom movablekeys', keys = { 1, 1, 1, find = find_store, written = 2 } }, run(true))
command('sort_ro', { arity = -2, flags = 'readonly movablekeys' }, run(false))

return {}
