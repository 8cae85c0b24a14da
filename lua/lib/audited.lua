-- flotilla: lib/audited.lua

--- Returns a host whose calls of procedures appear in the audit log as `command`, until one has succeeded.
---@param host kv.Host
---@param command 'app.cancel'|'app.truncate'
---@param shown table  the arguments in the record, with `namespace`
---@return kv.Host
return function(host, command, shown)
  local is_recorded = false
  local function call(name, arguments)
    if is_recorded or name ~= 'txn.call' then return host.call(name, arguments) end
    local all = { request_fields = arguments }
    for key, value in pairs(shown) do all[key] = value end
    local answer = host.call(command, all)
    is_recorded = true
    return answer
  end
  return setmetatable({ call = call }, { __index = host })
end
