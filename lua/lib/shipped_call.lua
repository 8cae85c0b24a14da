-- flotilla: lib/shipped_call.lua
--
-- Like admin.call, for the verbs that always run on the shipped scripts. `flotilla backup follow` calls some of them several times
-- in each round, and loading all other verbs would take most of that time.

local args = require 'lib.args'

local shipped = {}

---@param name string
---@param given table?
---@param host table
function shipped.call(name, given, host)
  for _, verb in ipairs(require 'lib.verbs.backup') do
    local arguments = verb.name == name and args.check(verb.args or {}, given)
    if arguments then
      local ok, result = pcall(verb.run or function() return host.call(verb.request, arguments) end, arguments, host)
      if ok then return result end
      error(type(result) == 'string' and result:gsub('^[^:]+%.lua:%d+: ([%u_]+: )', '%1') or result, 0)
    end
  end
  return require('admin').call(name, given, host)
end

return shipped
