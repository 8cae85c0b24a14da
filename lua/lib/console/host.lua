-- flotilla: lib/console/host.lua
-- How the console's functions reach the node and the user: requests, and warnings.

local WARNINGS_MAX, NAME_BYTES_MAX = 4, 40 -- so that all warnings of a statement fit into its response

---@class ConsoleHost: kv.Host
---@field warn fun(text: string)  shows a line once, after the statement
---@field take_warnings fun(): string
---@field check_fields fun(call: string, given: any, types: table<string, type>)

---@param node kv.Host
---@return ConsoleHost
return function(node)
  local host, warnings = {}, {}

  -- Lua prefixes an error of node.call with the file and line of its caller. pcall has neither.
  function host.call(name, arguments)
    local ok, result = pcall(node.call, name, arguments)
    if not ok then error(result, 0) end
    return result
  end

  function host.warn(text)
    if warnings[text] or #warnings == WARNINGS_MAX then return end
    warnings[text], warnings[#warnings + 1] = true, text .. '\n'
  end

  function host.take_warnings()
    local text = table.concat(warnings)
    warnings = {}
    return text
  end

  -- A call that ignored a misspelt field would answer about other keys.
  function host.check_fields(call, given, types)
    for name, value in pairs(type(given) == 'table' and given or {}) do
      if not types[name] then
        local names = {}
        for known in pairs(types) do names[#names + 1] = known end
        table.sort(names)
        error(('%s has no field "%s", only %s'):format(call, tostring(name):sub(1, NAME_BYTES_MAX), table.concat(names, ', ')), 0)
      elseif value and type(value) ~= types[name] then
        error(('%s: %s must be a %s, not a %s'):format(call, name, types[name], type(value)), 0)
      end
    end
  end

  return host
end
