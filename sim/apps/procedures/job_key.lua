-- What the job of jobs.lua does with a counter.

---@param tx flotilla.Tx
---@param key string
---@param value string
---@param _ string  the action for `done`
---@param tally integer[]
---@return nil
---@return string? refusal
return function(tx, key, value, _, tally)
  tx:put(key, value + 1)
  tally[1] = tally[1] + 1
  local obstacle = tx:get 'job/obstacle'
  if obstacle == key .. ' error' then error 'an obstacle' end
  if obstacle == key .. ' refusal' then return nil, 'an obstacle' end
end
