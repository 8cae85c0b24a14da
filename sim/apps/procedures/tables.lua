-- Writes the table `people`, and compares it with the truth: a plain key for each row, which the same call writes.
-- A brief row expires by the clocks of several regions, so it is left out of all comparisons.
local keys = require 'flotilla.keys'
local people = require('tables').people

local FIELDS = { id = 'id', by_score = 'score', by_city = 'city' } -- the first one of each order

local actions = {} ---@type table<string, fun(tx: flotilla.Tx, ...: any): any>

---@param row table?
---@return string?
local function text_of(row) return row and not row.is_brief and ('%d %g %d'):format(row.id, row.score, row.city or 0) or nil end

--- Returns the table or index, if this revision has it and it is ready.
---@param tx flotilla.Tx
---@param name string
---@return table?
local function ready(tx, name)
  if name == 'id' then return people end
  local is_declared, index = pcall(function() return people[name] end)
  return is_declared and index and index:is_ready(tx) and index or nil
end

function actions.write(tx, how, id, score, city, ttl_ms)
  local old, expiry = people:get(tx, id), ttl_ms > 0 and { ttl_ms = ttl_ms } or nil
  local new = { id = id, score = score, city = city > 0 and city or nil, is_brief = expiry ~= nil } ---@type table?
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
  local text = text_of(new)
  if text then tx:put('truth/' .. id, text) else tx:delete('truth/' .. id) end
  return true
end

-- Reads the rows whose first field is at least `from` (0: all), page by page.
function actions.audit(tx, name, limit, reverse, from)
  local order, field, missing, last = ready(tx, name), FIELDS[name], {}, nil
  local page, after
  if not order then return true end
  for _, item in ipairs(tx:scan { prefix = 'truth/' }) do
    local id, score, city = item.value:match '(%S+) (%S+) (%S+)'
    missing[item.value] = from == 0 or tonumber(({ id = id, score = score, city = city })[field]) >= from or nil
  end
  repeat
    page, after = order:range(tx, { from = from > 0 and from or nil, limit = limit, reverse = reverse, after = after })
    for _, row in ipairs(page) do
      local text, place = text_of(row), (row[field] or 0) * (reverse and -1 or 1)
      assert(place >= (last or place), name .. ' is out of order')
      last = place
      if text then
        assert(missing[text], name .. ' has a wrong row: ' .. text)
        local is_unique, found = pcall(order.get, order, tx, row[field])
        assert(not is_unique or text_of(found) == text, name .. ' does not find ' .. text)
        missing[text] = nil
      end
    end
  until not after
  return assert(not next(missing), ('%s lacks the row %s'):format(name, tostring(next(missing))))
end

function actions.tidy(tx)
  local is_taken = {}
  for _, row in ipairs(people:range(tx)) do
    if row.is_brief or is_taken[row.score] then actions.write(tx, 'delete', row.id, 0, 0, 0) end
    is_taken[row.score] = true
  end
  return true
end

function actions.is_tidy(tx)
  for _, name in ipairs { 'by_score', 'by_city' } do
    if #tx:scan { prefix = keys.encode('people.' .. name) } ~= (ready(tx, name) and #people:range(tx) or 0) then return false end
  end
  return true
end

return function(tx, action, ...) return actions[action](tx, ...) end
