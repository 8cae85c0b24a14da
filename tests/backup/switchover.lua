-- The clients of switchover.sh. Each writes new keys until it is refused, and prints those that were acknowledged.
--
--   luajit tests/backup/switchover.lua write ENDPOINTS NAMESPACE put|txn|call NAME >>ACKNOWLEDGED
--   luajit tests/backup/switchover.lua check ENDPOINTS NAMESPACE <ACKNOWLEDGED
--   luajit tests/backup/switchover.lua read ENDPOINTS NAMESPACE     a transaction that only reads, in two regions
--
-- A transaction or call writes the keys a/NAME and z/NAME, which are in different regions.
package.path = 'client/lua/?.lua;' .. package.path
local ffi = require 'ffi'
local flotilla = require 'flotilla'

ffi.cdef 'int poll(void *, unsigned long, int);'

local db = assert(assert(flotilla.open { endpoint = arg[2] }):namespace(arg[3]))
local commands, writes = {}, {}

---@param name string
function writes.put(name) return db:put('a/' .. name, '1') end

---@param name string
function writes.call(name) return db:call('pair', name) end

---@param name string
function writes.txn(name)
  return db:transaction(function(tx)
    tx:put('a/' .. name, '1')
    tx:put('z/' .. name, '1')
  end)
end

---@param kind string
---@param prefix string
function commands.write(kind, prefix)
  io.stdout:setvbuf 'line'
  for i = 1, math.huge do
    local name = ('%s/%d'):format(prefix, i)
    local done, err = writes[kind](name)
    if done then
      print('a/' .. name .. (kind == 'put' and '' or '\nz/' .. name))
    elseif err.code == 'FAILED_PRECONDITION' then
      assert(err.message:find 'stopped for a switchover', err.message)
      return print('refused a/' .. name)
    end
    ffi.C.poll(nil, 0, 5)
  end
end

function commands.check()
  local present, count = {}, 0
  for _, row in ipairs(assert(db:scan())) do present[row.key] = true end
  for line in io.lines() do
    local refused = line:match '^refused (.*)'
    assert(not present[refused or ''], line .. ', but it is there')
    assert(refused or present[line], 'the acknowledged write of ' .. line .. ' is lost')
    count = count + 1
  end
  print(count .. ' writes are right')
end

function commands.read()
  print(assert(db:transaction(function(tx)
    return #tx:scan { prefix = 'a/', limit = 1 } + #tx:scan { prefix = 'z/', limit = 1 } .. (tx:get 'brief' or '')
  end)))
end

commands[arg[1]](unpack(arg, 4))
