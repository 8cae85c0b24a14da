-- Writes the numbers 1, 2, 3, ... into the namespace `chain`, each after the one before was acknowledged, until it is
-- killed. The key of 19 is "03/19": it begins with the number modulo 16, so the next key is usually in another region.
--
--   FLOTILLA_LIBRARY=build/release/lib/libflotilla.so luajit tests/lib/chain-writer.lua ENDPOINTS [PAUSE_MS]
package.path = arg[0]:gsub('tests/lib/chain%-writer%.lua$', '') .. 'client/lua/?.lua;' .. package.path
local ffi = require 'ffi'
local flotilla = require 'flotilla'

ffi.cdef 'int usleep(unsigned microseconds);'

local db = assert(flotilla.open { endpoint = arg[1] })
local chain = assert(db:namespace 'chain')
local number = 1
while true do
  -- A put that fails is retried. It is idempotent, so it does no harm if both tries take effect.
  if chain:put(('%02d/%d'):format(number % 16, number), tostring(number)) then number = number + 1 end
  if arg[2] then ffi.C.usleep(arg[2] * 1000) end
end
