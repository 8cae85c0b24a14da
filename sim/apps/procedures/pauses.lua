-- A timer and a value that are soon due. sim/apps/pauses.lua looks at them.

local actions = {} ---@type table<string, fun(tx: flotilla.Tx, ...: any): any>

function actions.arm(tx, delay_ms)
  if tx:get 'pause/bell' then return true end
  tx:put('pause/bell', 'silent')
  tx:schedule('pause/bell', delay_ms .. 'ms', 'pauses', 'ring')
  tx:put('pause/value', 'brief', { ttl_ms = delay_ms })
  return true
end

function actions.ring(tx) tx:put('pause/bell', 'rung') end

function actions.look(tx) return { now = tx.now, has_rung = tx:get 'pause/bell' == 'rung', has_value = tx:get 'pause/value' ~= nil } end

-- A call that writes has its reads checked when it commits.
function actions.note(tx)
  tx:add('pause/a note', 1)
  return actions.look(tx)
end

return function(tx, action, ...) return actions[action](tx, ...) end
