-- Calls the modules of apps as the console does, and compares their results with the C library's calendar, and with plain
-- Lua tables. One actor has the table `orders` to itself, so it knows each result until an outcome is unknown.

local random = math.random

local DAY_MS = 86400000
local PARTS = { false, true, -2 ^ 70, -65536, -256, -255, -1.5, -1, -0.25, 0, 0.25, 1, 255, 255.5, 256, 2 ^ 48, 2 ^ 53, 2 ^ 70,
  '', '\0', '\0\1', '\0\255', 'a', 'a\0', 'ab', '\255' } -- in the order of their keys
local VALUES = { shop = { '', 'a', 'a\0', 'ab' }, number = { -1, 0, 256 }, price = { -0.5, 2, 2.5 }, code = { 'w', 'x', 'y', 'z' } }
local FIELDS = { 'shop', 'number', 'price', 'code' } -- a row is a list of these, with false for none, and its days to live
local ORDERS = { key = { 1, 2 }, by_price = { 3, 1, 2 }, by_code = { 4, 1, 2 } }
local ROUNDS = 80

---@generic T
---@param list T[]
---@return T
local function any(list) return list[random(#list)] end

---@param x any
---@return string
local function show(x)
  if type(x) ~= 'table' then return type(x) == 'string' and ('%q'):format(x) or tostring(x) end
  local items = {}
  for i, item in ipairs(x) do items[i] = show(item) end
  return '{' .. table.concat(items, ',') .. '}'
end

---@param what any
---@param result any  nil: the call has none
---@param expected any
local function same(what, result, expected)
  if result ~= nil and show(result) ~= show(expected) then
    error(('%s gives %s, not %s'):format(show(what), show(result), show(expected)), 0)
  end
end

-- ---- Pure functions ----

---@param a sim.Actor
---@param expected any
---@param name string  MODULE.FUNCTION
---@param ... any
local function expect(a, expected, name, ...)
  same({ name, ... }, a:call_other('.module', 'flotilla.' .. name:match '^%w+', { name:match '%.(.*)' }, {}, ...), expected)
end

---@param a sim.Actor
local function check_dates(a)
  local time, offset = random(-40000, 80000) * DAY_MS + any { 0, -1, random(DAY_MS) }, any { 0, 60, -210 }
  local function at(ms, format) return os.date('!' .. format, math.floor(ms / 1000) + offset * 60) end
  while random(20) > 1 and at(time, '%d') < '28' do time = time + DAY_MS end
  local text = ('%s.%03d%s'):format(at(time, '%Y-%m-%dT%H:%M:%S'), time % 1000, offset == 0 and 'Z' or offset > 0 and '+01:00' or '-03:30')
  expect(a, text, 'dates.format', time, offset)
  expect(a, time, 'dates.parse', text)
  local unit = any { { 'week', '%u' }, { 'month', '%d' }, { 'year', '%j' } }
  expect(a, time - (time + offset * 60000) % DAY_MS - (at(time, unit[2]) - 1) * DAY_MS, 'dates.start_of', time, unit[1], offset)
  local months = random(-14, 14)
  local later = time + (months * 30 + 20) * DAY_MS
  while (at(later, '%m') - at(time, '%m') - months) % 12 ~= 0 or at(later, '%d') > at(time, '%d') do later = later - DAY_MS end
  expect(a, later, 'dates.add', time, months, 'month', offset)
end

---@param a sim.Actor
local function check_keys(a)
  local low = random(#PARTS - 1)
  a:call('order', PARTS[low], PARTS[random(low + 1, math.min(low + 2, #PARTS))], any(PARTS), random(-1000, 1000))
  expect(a, "{ 1, 'a\\n', { true } }", 'show', { 1, 'a\n', { true } })
  expect(a, "('\\xff', 1)", 'keys.text', '\176\255\0\1\161\1\0')
  expect(a, 0xbddd813c6342 % 1000 + 1, 'hash.bucket', 'abc', 1000) -- the digest's first bytes
  local part = a:call_other('.module', 'flotilla.keys', {})
  assert(not part or part.fields.encode.is_function, 'a module is described without its function')
end

-- ---- A table ----

--- Compares a row with the first values of an order.
---@param row any[]
---@param order integer[]
---@param values any[]
---@return integer sign
local function compare(row, order, values)
  for i, y in ipairs(values) do
    local x = row[order[i]]
    if x ~= y then return (not x or y and x < y) and -1 or 1 end
  end
  return 0
end

---@param a sim.Actor
---@param rows table<string, any[]>
local function read_range(a, rows)
  local name = any { 'key', 'by_price', 'by_code' }
  local order, reverse, found = ORDERS[name], random(2) == 1, {}
  local first = { name ~= 'by_code' and random(3) == 1 and any(VALUES[FIELDS[order[1]]]) or nil }
  local function bound() return random(2) == 1 and any(VALUES[FIELDS[order[#first + 1]]]) end
  local function side(row, value) return compare(row, { order[#first + 1] }, { value }) end
  local from, to = bound(), bound()
  for _, row in pairs(rows) do
    local is_inside = compare(row, order, first) == 0 and (not from or side(row, from) >= 0) and (not to or side(row, to) < 0)
    found[#found + 1] = is_inside and row or nil
  end
  table.sort(found, function(x, y) return compare(x, order, { y[order[1]], y[order[2]], y[order[3]] }) == (reverse and 1 or -1) end)
  same({ name, first, from, to, reverse }, a:call('range', name, first, from, to, reverse, random(4)), found)
end

--- Returns false if the outcome is unknown.
---@param a sim.Actor
---@param rows table<string, any[]>
---@return boolean
local function write_row(a, rows)
  local how = any { 'insert', 'put', 'put', 'update', 'update', 'delete' }
  local given = { any(VALUES.shop), any(VALUES.number), any(VALUES.price), random(2) == 1 and any(VALUES.code), any { 0, 0, 100, 200 } }
  local id, keeps = show { given[1], given[2] }, random(3) == 1
  local old = rows[id]
  local new = how ~= 'delete' and (old or how ~= 'update') and { unpack(given) } or nil
  if new and old and (keeps or how == 'update' and given[5] == 0) then new[5] = old[5] end
  local is_duplicate = how == 'insert' and old ~= nil
  for other, row in pairs(rows) do is_duplicate = is_duplicate or other ~= id and new ~= nil and new[4] and row[4] == new[4] end
  if not is_duplicate then rows[id] = new end
  local result = a:call('write', how, given, keeps)
  same({ how, given, keeps }, result, { is_duplicate, rows[id] or false })
  return result ~= nil
end

---@param a sim.Actor
---@param rows table<string, any[]>
local function check_declarations(a, rows)
  local declared, lacks_code = a:call_other('.declared_tables', ''), false
  for _, row in pairs(rows) do lacks_code = lacks_code or not row[4] end
  local report = declared and a:call_other('.table_report', 'misread', 'orders', (declared.orders:gsub('string%?', 'string')))
  if report and not report.after then same('a field that becomes required', report.problem ~= nil, lacks_code) end
end

---@param a sim.Actor
local function check_cancel(a)
  if not a:call 'arm' then return end
  same('a cancel for another procedure', a:call_other('.cancel', 'tables', { 'modules/once', 'modules/often' }), 0)
  same('a cancel', a:call_other('.cancel', 'modules', { 'modules/once', 'modules/none', 'modules/often' }), 2)
end

---@param a sim.Actor
local function tour(a)
  local rows = {}
  a:await('the faults have ended', function() return a.is_calm end)
  a:await('the indexes of orders are ready', function() return a:call 'is_ready' end)
  for _ = 1, 4 do check_dates(a) end
  for _ = 1, 4 do check_keys(a) end
  check_cancel(a)
  for _ = 1, ROUNDS do
    if random(2) == 1 then read_range(a, rows) elseif not write_row(a, rows) then return end
  end
  check_declarations(a, rows)
end

---@return fun(a: sim.Actor)[]
return function() return { tour } end
