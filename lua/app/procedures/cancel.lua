-- The built-in procedure `.cancel`, for `flotilla app timers --cancel`.
local jobs = require 'flotilla.jobs'

--- Cancels timers that were listed, unless their keys have got a timer for another procedure since; and jobs.
---@param tx flotilla.Tx
---@param timers { key: string, procedure: string }[]
---@param job string?
---@return integer count
return function(tx, timers, job)
  local count = job and jobs.cancel(tx, job) and 1 or 0
  for _, timer in ipairs(timers) do
    local procedure, arguments = native.timer(timer.key)
    if procedure == '.every' then procedure = msgpack.decode(arguments)[1] end
    if procedure == timer.procedure and tx:cancel(timer.key) then count = count + 1 end
  end
  return count
end
