-- flotilla: app/procedures/cancel.lua
-- The built-in procedure `.cancel`, for `flotilla app timers --cancel`.
local jobs = require 'flotilla.jobs'

-- A key may have got a timer for another procedure since it was listed. That one stays.
---@param tx flotilla.Tx
---@param key string
---@param procedure string
---@return boolean
local function cancel_timer(tx, key, procedure)
  local present, arguments = native.timer(key)
  if present == '.every' then present = msgpack.decode(arguments)[1] end
  return present == procedure and tx:cancel(key)
end

---@param tx flotilla.Tx
---@param procedure string  of the timers; '.job' for jobs
---@param names string[]    the keys of the timers, or the names of the jobs
---@return integer count
return function(tx, procedure, names)
  local cancel, count = procedure == '.job' and jobs.cancel or cancel_timer, 0
  for _, name in ipairs(names) do
    if cancel(tx, name, procedure) then count = count + 1 end
  end
  return count
end
