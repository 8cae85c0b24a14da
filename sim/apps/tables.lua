-- Two programs write and read a small table, while the administrator adds, changes, rebuilds and removes its indexes.
--
-- 1. The table has exactly the rows that were written, and a ready index gives them in its order (procedures/tables.lua).
-- 2. A ready unique index has no value twice.
-- 3. After the faults every index becomes ready, and no other entry remains.

local keys = require 'lua.app.keys'

local random = math.random

local ORDERS = { 'id', 'by_score', 'by_city' }
local SCORE_INDEXES = { "by_score = { 'score', unique = true },", "by_score = { 'score' },", '' }
local CITY_INDEXES = { "by_city = { 'city' },", "by_city = { 'city', 'score' },", '' }
local DECLARATION = [[
return require('flotilla.tables').define {
  people = { key = { 'id' }, fields = { id = 'integer', score = 'number', city = 'integer?', is_brief = 'boolean?' },
             indexes = { %s %s } },
}]]

---@generic T
---@param list T[]
---@return T
local function any(list) return list[random(#list)] end

---@class sim.Table
---@field rows integer      the most that it has
---@field programs integer  that still run

---@param a sim.Actor
---@param t sim.Table
local function use(a, t)
  while not a.is_calm do
    if random(3) == 1 then
      a:call('audit', any(ORDERS), random(t.rows), random(2) == 1, random(0, 3))
    else
      local score = random(-t.rows, t.rows) / 2
      a:call('write', any { 'insert', 'put', 'update', 'delete' }, random(t.rows), score, random(0, 3), random(-3000, 500))
    end
    a:rest(1)
  end
  t.programs = t.programs - 1
end

---@param a sim.Actor
---@return boolean
local function push(a) return a:push(DECLARATION:format(any(SCORE_INDEXES), any(CITY_INDEXES))) end

---@type fun(a: sim.Actor)[]
local CHANGES = {
  push,
  push,
  function(a) a:call_other('.tables', 'rebuild', 'people', ORDERS[random(2, 3)]) end,
  function(a) a:call_other('.table_report', 'status') end,
  function(a) a.host.split(keys.encode(any { 'people', 'people.by_score', 'people.by_city' }, random(0, 4))) end,
}

---@param a sim.Actor
---@return boolean
local function are_ready(a)
  local status = a:call_other('.table_report', 'status')
  for _, index in ipairs(status and status.indexes or {}) do
    if index.stage == 'stopped' then a:call_other('.tables', 'rebuild', index.index:match '(.*)%.(.*)') end
    if index.stage ~= 'ready' then return false end
  end
  return status ~= nil
end

---@param a sim.Actor
---@param t sim.Table
local function administer(a, t)
  a:await('the app is pushed', function() return push(a) end)
  while t.programs > 0 do
    a:rest(8)
    any(CHANGES)(a)
  end
  a:await('the last revision is pushed', function() return push(a) end)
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
  local t = { rows = random(3, 8), programs = 2 }
  local function program(a) use(a, t) end
  return { function(a) administer(a, t) end, program, program }
end
