-- Writes the table `people`, and compares it with the truth: a plain key for each row, which the same call writes.
-- A brief row expires by the clocks of several regions, so it is left out of all comparisons.
local jobs = require 'flotilla.jobs'
local keys = require 'flotilla.keys'
local people = require('tables').people

local FIELDS = { id = 'id', by_score = 'score', by_points = 'score', by_city = 'city' } -- the first one of each order

local actions = {} ---@type table<string, fun(tx: flotilla.Tx, ...: any): any>

---@param row table?
---@return string?
local function text_of(row) return row and not row.is_brief and ('%d %g %d'):format(row.id, row.score, row.city or 0) or nil end

--- Returns the table or index, if this revision has it.
---@param name string
---@return table?
local function declared(name)
  if name == 'id' then return people end
  local is_declared, index = pcall(function() return people[name] end)
  return is_declared and index or nil
end

--- The same, if it is ready.
---@param tx flotilla.Tx
---@param name string
---@return table?
local function ready(tx, name)
  local order = declared(name)
  return order and (order == people or order:is_ready(tx)) and order or nil
end

--- The same, if it can be read.
---@param tx flotilla.Tx
---@param name string
---@return table?
local function answering(tx, name)
  local index = declared(name)
  if not index then return nil end
  local is_read, problem = pcall(index.range, index, tx, { all = true, limit = 1 })
  assert(is_read or problem:find 'is not ready', problem)
  return is_read and index or nil
end

---@param tx flotilla.Tx
---@return table<string, flotilla.IndexState>
local function stored_indexes(tx)
  local value = tx:get(keys.encode('.tables', 'people'))
  return value and msgpack.decode(value).indexes or {}
end

--- Returns true if the index is read through one that it replaces, which may have allowed duplicates.
---@param tx flotilla.Tx
---@param name string
---@return boolean
local function may_have_duplicates(tx, name)
  local known = stored_indexes(tx)[name]
  return not (known and known.stage == 'ready' and known.signature == 'score; unique')
end

--- Returns true if a unique index has the city or its zip. One on the score alone may have duplicates, which stay writable.
---@param tx flotilla.Tx
---@return boolean
local function guards_city(tx)
  local stored = msgpack.decode((assert(tx:get(keys.encode('.tables', 'people')))))
  for _, all in ipairs { stored.indexes, stored.replaced } do
    for _, index in pairs(all) do
      if index.unique and index.fields[2] and index.stage ~= 'removing' then return true end
    end
  end
  return false
end

---@param method function  of the table
---@param ... any
---@return boolean
local function is_refused(method, ...)
  local is_done, problem = pcall(method, people, ...)
  return not is_done and assert(problem.code == 'ALREADY_EXISTS', problem)
end

--- Notes a row that has moved to the city of another one with its score, while no index could refuse that.
---@param tx flotilla.Tx
---@param moved table
local function note_unguarded(tx, moved)
  for _, row in ipairs(people:range(tx, { all = true })) do
    local is_twin = row.id ~= moved.id and row.score == moved.score and row.city == moved.city
    if is_twin and not guards_city(tx) then tx:put('unguarded/' .. row.score, '') end
  end
end

function actions.write(tx, how, id, score, city, ttl_ms)
  local old, expiry = people:get(tx, id), ttl_ms > 0 and { ttl_ms = ttl_ms } or nil
  local zip = city > 0 and city % 3 + 1 or nil -- is another city too, so the keys of different indexes collide
  local new = { id = id, score = score, city = city > 0 and city or nil, zip = zip, is_brief = expiry ~= nil } ---@type table?
  assert(text_of(old) == tx:get('truth/' .. id), 'a row is not the one that was written')
  local is_done, problem = pcall(function()
    if how == 'delete' then
      new = nil
      people:delete(tx, id)
    elseif how == 'update' then
      new = old and { id = id, score = score, city = old.city, is_brief = old.is_brief }
      people:update(tx, id, { score = score })
    else
      people[how](people, tx, new, expiry)
    end
  end)
  if not is_done then return assert(type(problem) == 'table' and problem.code == 'ALREADY_EXISTS', problem) end
  assert(not (old and how == 'insert'), 'an insert has replaced a row')
  if old and new and old.score == score and old.city ~= new.city then note_unguarded(tx, new) end
  local text = text_of(new)
  if not old then tx:delete('doomed/' .. id) end
  if text then tx:put('truth/' .. id, text) else tx:delete('truth/' .. id) end
  return true
end

-- Reads the rows whose first field is at least `from` (0: all), page by page.
function actions.audit(tx, name, limit, reverse, from, is_any_stage)
  local order, field, missing, last = ready(tx, name) or is_any_stage and answering(tx, name), FIELDS[name], {}, nil
  local page, after
  if not order then return true end
  for _, item in ipairs(tx:scan { prefix = 'truth/' }) do
    local id, score, city = item.value:match '(%S+) (%S+) (%S+)'
    missing[item.value] = from == 0 or tonumber(({ id = id, score = score, city = city })[field]) >= from or nil
  end
  repeat
    page, after = order:range(tx, { all = true, from = from > 0 and from or nil, limit = limit, reverse = reverse, after = after })
    for _, row in ipairs(page) do
      local text, place = text_of(row), (row[field] or 0) * (reverse and -1 or 1)
      assert(place >= (last or place), name .. ' is out of order')
      last = place
      if text then
        assert(missing[text], name .. ' has a wrong row: ' .. text)
        local is_unique, found = pcall(order.get, order, tx, row[field])
        assert(not is_unique or text_of(found) == text or found and may_have_duplicates(tx, name), name .. ' does not find ' .. text)
        missing[text] = nil
      end
    end
  until not after
  return assert(not next(missing), ('%s lacks the row %s'):format(name, tostring(next(missing))))
end

-- Waits for builds, cancels them, and returns the names of their indexes.
function actions.cancel_builds(tx)
  local names = {}
  for name, known in pairs(stored_indexes(tx)) do
    if known.stage == 'building' and jobs.cancel(tx, 'index people.' .. name) then names[#names + 1] = name end
  end
  return names[1] and names or tx:wait()
end

function actions.is_guarded(tx) return (ready(tx, 'by_score') or ready(tx, 'by_points')) ~= nil end

-- Tries to store the score and the city of each row again, in a new row and in an old one, and looks them up.
-- The index may be in any stage.
function actions.copy_rows(tx)
  local rows = people:range(tx, { all = true })
  for _, row in ipairs(rows) do
    if row.city and not row.is_brief then
      local copy, twins, count = { id = 0, score = row.score, city = row.city, zip = row.zip }, 0, 0
      assert(is_refused(people.insert, tx, copy), 'a duplicate that all revisions forbid got in: ' .. text_of(row))
      for _, other in ipairs(rows) do
        local is_rival = other.score == row.score and not other.is_brief
        if is_rival and other.city == row.city then
          twins = twins + 1
        elseif is_rival and is_refused(people.update, tx, other.id, { city = row.city, zip = row.zip }) then
          assert(guards_city(tx), 'an update was refused that changes no unique key: ' .. text_of(other))
        elseif is_rival then
          assert(not guards_city(tx), 'an update has made a duplicate that all revisions forbid: ' .. text_of(row))
          people:put(tx, other)
        end
      end
      assert(twins == 1 or tx:get('unguarded/' .. row.score), 'a duplicate that all revisions forbid is stored: ' .. text_of(row))
      for _, found in ipairs((declared 'by_score' or people.by_points):range(tx, { row.score })) do
        if found.city == row.city and not found.is_brief then count = count + 1 end
      end
      assert(count == twins, ('the index has %d of %d rows like %s'):format(count, twins, text_of(row)))
    end
  end
  return true
end

-- Until the job has ended any row may vanish, and those that are `doomed` must.
function actions.truncate(tx)
  if tx:get 'may_not_truncate' then return true end
  for _, row in ipairs(people:range(tx, { all = true })) do tx:put('doomed/' .. row.id, '') end
  return tx:put('truncating', people:truncate(tx, 'tables'))
end

-- The `done` of that job, which gets the table's name.
function actions.people(tx)
  for _, item in ipairs(tx:scan { prefix = 'doomed/' }) do
    assert(not people:get(tx, tonumber(item.key:match '%d+')), 'a row has outlasted the emptying of its table')
    tx:delete(item.key)
  end
  jobs.cancel(tx, assert(tx:get 'truncating'))
  tx:delete 'truncating'
end

function actions.end_truncating(tx)
  tx:put('may_not_truncate', '') -- a call may arrive late
  return not tx:get 'truncating'
end

function actions.tidy(tx)
  local is_taken = {}
  for _, row in ipairs(people:range(tx, { all = true })) do
    if row.is_brief or is_taken[row.score] then actions.write(tx, 'delete', row.id, 0, 0, 0) end
    is_taken[row.score] = true
  end
  return true
end

function actions.is_tidy(tx)
  for _, name in ipairs { 'by_score', 'by_points', 'by_city' } do
    local entries = #tx:scan { prefix = keys.encode('people.' .. name) }
    if entries ~= (ready(tx, name) and #people:range(tx, { all = true }) or 0) then return false end
  end
  return true
end

return function(tx, action, ...)
  if action == 'write' then people:get(tx, (select(2, ...))) end -- so the row is the call's home
  for _, item in ipairs(tx:get 'truncating' and tx:scan { prefix = 'truth/' } or {}) do
    if not people:get(tx, tonumber(item.key:match '%d+')) then tx:delete(item.key) end
  end
  return actions[action](tx, ...)
end
