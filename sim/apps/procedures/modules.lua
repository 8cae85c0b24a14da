-- Uses the table `orders`, keys and timers for sim/apps/modules.lua, which sends and gets rows as lists.
local jobs = require 'flotilla.jobs'
local keys = require 'flotilla.keys'
local orders = require('tables').orders

local DAY_MS = 86400000

local actions = {} ---@type table<string, fun(tx: flotilla.Tx, ...: any): any>

---@param tx flotilla.Tx
---@param key string
---@return integer 0: it does not expire
local function days_left(tx, key)
  local expiry = tx:expiry(key)
  return expiry and math.floor((expiry - tx.now) / DAY_MS / 100 + 0.5) * 100 or 0
end

---@param tx flotilla.Tx
---@param row table?
---@return any[]|false
local function list_of(tx, row)
  return row and { row.shop, row.number, row.price, row.code or false, days_left(tx, keys.encode('orders', row.shop, row.number)) } or false
end

function actions.is_ready(tx) return orders.by_price:is_ready(tx) and orders.by_code:is_ready(tx) end

function actions.write(tx, how, given, keeps)
  local shop, number, price, code, days = unpack(given)
  local expiry = (keeps or days > 0) and { keep = keeps or nil } or nil
  if days == 100 then expiry.ttl_ms = days * DAY_MS elseif days > 0 then expiry.expires_ms = tx.now + days * DAY_MS end
  local is_done, problem = pcall(function()
    if how == 'delete' then return orders:delete(tx, shop, number) end
    if how == 'update' then return orders:update(tx, { shop, number }, { price = price, code = code or json.null }, expiry) end
    return orders[how](orders, tx, { shop = shop, number = number, price = price, code = code or nil, items = {} }, expiry)
  end)
  assert(is_done or tostring(problem):find '^ALREADY_EXISTS', problem)
  local row = list_of(tx, orders:get(tx, shop, number))
  for _, entry in ipairs(tx:scan { prefix = keys.encode 'orders.by_price' }) do
    if entry.value == keys.encode(shop, number) then
      assert(row and select(2, keys.decode(entry.key)) == row[3], 'an entry of an earlier row is left')
      assert(days_left(tx, entry.key) == row[5], 'an entry does not expire with its row')
    end
  end
  return { not is_done, row }
end

function actions.range(tx, name, range, from, to, reverse, limit)
  local order, found = name == 'key' and orders or orders[name], {}
  local page
  range.all, range.from, range.to, range.reverse, range.limit = true, from or nil, to or nil, reverse, limit
  repeat
    local count, after = order:count(tx, range)
    page, range.after = order:range(tx, range)
    assert(count == #page and after == range.after, 'a count is not that of its range')
    assert(#page == limit or #page < limit and not range.after, 'a page has a wrong size')
    for _, row in ipairs(page) do found[#found + 1] = list_of(tx, row) end
  until not range.after
  return found
end

function actions.order(_, low, high, other, factor)
  local wide = i64(factor) * 2 ^ 53 + 1
  local key, from, to = keys.encode(low, other, wide), keys.range(low)
  local a, b, c = keys.decode(key)
  assert(a == low and b == other and i64(c) == wide and keys.head(key, 1) == from, 'a key does not give its parts back')
  return assert(from < key and key < to and to <= keys.encode(high) and key < keys.encode(low, other, wide + 1), 'keys are out of order')
end

function actions.arm(tx)
  tx:schedule('modules/once', '2400h', 'modules', 'is_ready')
  jobs.every(tx, 'modules/often', '2400h', 'modules', 'is_ready')
  return true
end

return function(tx, action, ...) return actions[action](tx, ...) end
