-- Calls from LuaJIT, for tests/apps/call.sh.
local flotilla = require 'flotilla'
local db = assert(assert(flotilla.open { endpoint = os.getenv 'FLOTILLA_ENDPOINT' }):namespace 'shop')

local function same(a, b)
  if type(a) ~= 'table' or type(b) ~= 'table' then return type(a) == type(b) and a == b end
  for key in pairs(a) do if not same(a[key], b[key]) then return false end end
  for key in pairs(b) do if a[key] == nil then return false end end
  return true
end
local function error_of(...) return select(2, db:call(...)) end

local values = {
  false, 0, -33, 128, 2 ^ 31, -2 ^ 53, 0.5, 1e300, math.huge, 9007199254740993LL, -9223372036854775807LL - 1, 18446744073709551615ULL,
  '', '\0\255', ('x'):rep(70000), {}, { 1, nil, 3 }, { a = { { b = true } }, [7] = 'seven', [0.5] = 1 }, { [1e6] = 1 },
}
for i, value in ipairs(values) do assert(same({ db:call('echo', i, value) }, { i, value }), i) end
assert(select('#', db:call('echo', 1, nil, nil)) == 3 and db:call 'echo' == true)
values[1] = values
assert(not pcall(db.call, db, 'echo', values) and not pcall(db.call, db, 'echo', print))

assert(db:put('stock/pear', '2'))
assert(db:call('reserve', 'pear') == 1 and db:call({ 'reserve', home = 'stock/pear' }, 'pear') == 0)
local err = error_of('reserve', 'pear')
assert(err.code == 'CALL_REFUSED' and err.reason == 'sold out')
assert(error_of('echo', nil, { left = 0 }).reason.left == 0)
err = error_of 'reserve'
assert(err.code == 'CALL_FAILED' and err.message:find 'reserve.lua:2', err.message)
err = error_of 'check'
assert(err.code == 'CONFLICT' and err.message:find 'check.lua:1', err.message)
assert(select(2, pcall(db.call, db, { 'pop', timeout = 1 })):find 'the options are home, timeout_ms')
assert(error_of('nothing').code == 'NOT_FOUND')
for _ = 1, 5 do -- the node has only half of the timeout to say that the call waits
  err = error_of { 'pop', timeout_ms = 1000 }
  if err.code ~= 'UNDETERMINED' and err.code ~= 'DEADLINE_EXCEEDED' then break end
end
assert(err.code == 'CALL_WAITS', err.message)
