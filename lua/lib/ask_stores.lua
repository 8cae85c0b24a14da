-- flotilla: lib/ask_stores.lua

local error_codes = require 'lib.error_codes'

local SILENT_MS = 3000 -- a store without a heartbeat for this long is not asked, because that would take seconds

--- Sends a request to each store that has data.
---@param host kv.Host
---@param request string
---@param namespace string?
---@return table[] answers  each with the `id` of its store
---@return { store: any, why: string }[] missing
return function(host, request, namespace)
  local answers, missing = {}, {}
  for _, store in ipairs(host.call 'store.list') do
    local has_data = store.state ~= 'removed' and store.state ~= 'gateway'
    if has_data and (store.state == 'down' or store.last_heartbeat_ms > SILENT_MS) then
      missing[#missing + 1] = { store = store.id, why = 'it sends no heartbeats' }
    elseif has_data then
      local ok, answer, code = error_codes.try(host.call, request, { id = store.id, namespace = namespace })
      if ok then
        answer.id, answers[#answers + 1] = store.id, answer
      elseif code == 'PERMISSION_DENIED' then
        error(answer, 0)
      else
        local why = (code and code .. ': ' or '') .. select(2, error_codes.read(answer))
        missing[#missing + 1] = { store = store.id, why = code == 'UNAVAILABLE' and 'it does not answer' or why }
      end
    end
  end
  return answers, missing
end
