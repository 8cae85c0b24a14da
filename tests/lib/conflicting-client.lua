-- Runs a transaction whose key a second client changes in each attempt, for two to three seconds. Exit code: 0 if it
-- commits after that.
--
--   FLOTILLA_LIBRARY=build/release/lib/libflotilla.so luajit tests/lib/conflicting-client.lua ENDPOINT NAMESPACE
package.path = arg[0]:gsub('tests/lib/conflicting%-client%.lua$', '') .. 'client/lua/?.lua;' .. package.path
local flotilla = require 'flotilla'

local certs = os.getenv 'FLOTILLA_CERTS' -- a directory, as for `flotilla --certs`
local options = {
  endpoint = assert(arg[1]),
  ca_file = certs and certs .. '/ca.crt',
  cert_file = certs and certs .. '/user.crt',
  key_file = certs and certs .. '/user.key',
}
local function open() return assert(assert(flotilla.open(options)):namespace(arg[2])) end
local db, rival = open(), open()
local attempts, rival_ends = 0, os.time() + 3
assert(db:transaction(function(tx)
  attempts = attempts + 1
  tx:get 'contended'
  if os.time() < rival_ends then assert(rival:put('contended', 'rival')) end
  tx:put('contended', 'committed')
end))
assert(attempts > 1 and db:get 'contended' == 'committed')
