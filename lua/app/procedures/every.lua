-- flotilla: app/procedures/every.lua
-- The built-in procedure `.every`: one run of a periodic timer (jobs.every).
local procedure_of = require 'flotilla.jobs.procedure'

--- The next run is set first, so that the procedure can cancel or replace it. Runs that were missed are left out.
---@param tx flotilla.Tx
---@param procedure string
---@param period_ms integer
---@param at integer  the runs are whole periods from this time
---@param key string
---@param ... any
---@return any
return function(tx, procedure, period_ms, at, key, ...)
  local delay_ms = period_ms - (tx.now - at) % period_ms
  native.schedule(tx, key, delay_ms, '.every', procedure, period_ms, at, key, ...)
  local _, arguments = native.timer(key) -- as they are before the procedure can change a table in them
  local result, reason = native.check_refusal(procedure_of(procedure)(tx, ...))
  if result or reason == nil then return result end
  native.undo() -- a refusal writes nothing, but the timer goes on
  native.schedule(tx, key, delay_ms, '.every', unpack(msgpack.decode(arguments), 1, 4 + select('#', ...)))
end
