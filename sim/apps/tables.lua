-- Two programs write and read a small table, while the administrator adds, changes, renames, rebuilds and removes its
-- indexes, and empties it.
--
-- 1. The table has exactly the rows that were written, and an index that answers gives them in its order (procedures/tables.lua).
-- 2. A ready unique index has no value twice. In half of the runs all revisions forbid the same score twice in a city:
--    then no write gets such a row in, and a lookup by both never fails. Some name the city by its `zip`, so a push may
--    exchange a field.
-- 3. After the faults every index becomes ready, and no other entry remains.

local keys = require 'lua.app.keys'

local random = math.random

local ORDERS = { 'id', 'by_score', 'by_city', 'by_points' }
local SCORE_INDEXES = { "by_score = { 'score', unique = true },", "by_score = { 'score' },", '' }
local STRICT_INDEXES = { "by_score = { 'score', unique = true },", "by_points = { 'score', unique = true },",
  "by_score = { 'score', 'city', unique = true },", "by_points = { 'score', 'city', unique = true },",
  "by_score = { 'score', 'zip', unique = true },", "by_points = { 'score', 'zip', unique = true }," }
local CITY_INDEXES = { "by_city = { 'city' },", "by_city = { 'city' },", "by_city = { 'city', 'score' },",
  "by_city = { 'city', 'score', unique = true },", '' } -- a score that is an id gives the unique one a key of the first
local DECLARATION = [[
return require('flotilla.tables').define {
  people = { key = { 'id' }, fields = { id = 'integer', score = 'number', city = 'integer?', zip = 'integer?', is_brief = 'boolean?' },
             indexes = { %s %s } },
  orders = { key = { 'shop', 'number' }, -- for modules.lua
             fields = { shop = 'string', number = 'integer', price = 'number', code = 'string?', items = 'table' },
             indexes = { by_price = { 'price', 'shop' }, by_code = { 'code', unique = true } } },
}]]

---@generic T
---@param list T[]
---@return T
local function any(list) return list[random(#list)] end

---@class sim.Table
---@field rows integer      the most that it has
---@field programs integer  that still run
---@field is_strict boolean the revisions have STRICT_INDEXES
---@field is_guarded? true  and one of them has been ready

---@param a sim.Actor
---@param t sim.Table
local function write(a, t)
  local score = random(2) == 1 and random(t.rows) or random(-t.rows, t.rows) / 2
  a:call('write', any { 'insert', 'put', 'update', 'delete' }, random(t.rows), score, random(0, 3), random(-3000, 500))
end

--- A renamed index counts as ready, but is read through the old one, which costs more.
---@param a sim.Actor
---@param t sim.Table
---@param name string
---@param ... any
local function audit(a, t, name, ...)
  if t.is_strict and (name == 'by_score' or name == 'by_points') then a:try('audit', name, ...) else a:call('audit', name, ...) end
end

--- Lets most rows expire together. Their entries last longer, so small pages of an index have no row.
---@param a sim.Actor
---@param t sim.Table
local function read_through_dead_entries(a, t)
  for id = 1, t.rows do a:call('write', 'put', id, id + t.rows, random(3), random(4) == 1 and 0 or 1) end
  for i = 2, #ORDERS do audit(a, t, ORDERS[i], random(2), random(2) == 1, 0) end
end

---@param a sim.Actor
---@param t sim.Table
local function use(a, t)
  if t.is_strict then t.is_guarded = a:await('a unique index is ready', function() return a:call 'is_guarded' end) end
  while not a.is_calm do
    if random(20) == 1 then
      read_through_dead_entries(a, t)
    elseif t.is_strict and random(3) == 1 then
      a:try 'copy_rows'
    elseif random(3) == 1 then
      audit(a, t, any(ORDERS), random(t.rows), random(2) == 1, random(0, 3))
    else
      write(a, t)
    end
    a:rest(1)
  end
  t.programs = t.programs - 1
end

---@param a sim.Actor
---@param t sim.Table
---@return boolean
local function push(a, t) return a:push(DECLARATION:format(any(t.is_strict and STRICT_INDEXES or SCORE_INDEXES), any(CITY_INDEXES))) end

--- A build of so few rows ends before anybody meets it. So this one is cancelled, and repeated after some writes and reads.
---@param a sim.Actor
---@param t sim.Table
local function push_slowly(a, t)
  if t.is_strict and not t.is_guarded then return end
  local function crowd(id) a:call('write', 'put', id, random(t.rows), any { 1, 1, 1, 2 }, 0) end -- rows then share groups and keys
  for id = 1, t.rows do crowd(id) end
  local held = push(a, t) and a:call 'cancel_builds'
  if not held then return end
  if t.is_strict then a:try 'copy_rows' end
  for id = 1, t.rows do
    crowd(id)
    a:try('audit', any(held), random(t.rows), random(2) == 1, random(0, 1), --[[ is_any_stage ]] true)
  end
  for _, name in ipairs(held) do a:call_other('.tables', 'rebuild', 'people', name) end
end

---@type fun(a: sim.Actor, t: sim.Table)[]
local CHANGES = {
  push,
  push_slowly,
  function(a) a:call 'truncate' end,
  push,
  function(a) a:call_other('.tables', 'rebuild', 'people', ORDERS[random(2, #ORDERS)]) end,
  function(a) a:call_other('.table_report', 'status') end,
  function(a) a.host.split(keys.encode(any { 'people', 'people.by_score', 'people.by_city' }, random(0, 4))) end,
}

---@param a sim.Actor
---@return boolean
local function are_ready(a)
  local status = a:call_other('.table_report', 'status')
  for _, index in ipairs(status and status.indexes or {}) do
    if index.problems[1] then a:call_other('.tables', 'rebuild', index.index:match '(.*)%.(.*)') end
    if index.stage ~= 'ready' then return false end
  end
  return status ~= nil
end

---@param a sim.Actor
---@param t sim.Table
local function administer(a, t)
  a:await('the app is pushed', function() return push(a, t) end)
  while t.programs > 0 do
    a:rest(8)
    any(CHANGES)(a, t)
  end
  a:await('the table is not being emptied', function() return a:call 'end_truncating' end)
  for _ = 1, 3 do push_slowly(a, t) end -- under faults few pushes get that far
  a:await('the last revision is pushed', function() return push(a, t) end)
  a:await('duplicates and brief rows are deleted', function() return a:call 'tidy' end)
  a:sleep(3000) -- all nodes get the revision
  a:await('all indexes are ready', function() return are_ready(a) end)
  for _, order in ipairs(ORDERS) do a:await('the table is read', function() return a:call('audit', order, t.rows, false, 0) end) end
  a:await('only the entries of rows remain', function() return a:call 'is_tidy' end)
  local page = {}
  repeat
    page = a:await('the indexes are checked', function() return a:call_other('.table_report', 'check', 'people', page.after) end)
    if page.faults[1] then error('app indexes says: ' .. page.faults[1].text) end
  until not page.after
end

---@return fun(a: sim.Actor)[]
return function()
  local t = { rows = random(3, 8), programs = 2, is_strict = random(2) == 1 }
  local function program(a) use(a, t) end
  return { function(a) administer(a, t) end, program, program }
end
