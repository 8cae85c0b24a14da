-- Small functions on tables, for the other files of this folder.

local tables = {}

--- Returns the keys of a map in their order. A simulation must not depend on the order of pairs().
---@param map table
---@return any[]
function tables.sorted_keys(map)
  local keys = {}
  for key in pairs(map) do keys[#keys + 1] = key end
  table.sort(keys)
  return keys
end

--- Returns `given`. Raises an error if it has an unknown field, or one of another type.
---@generic T
---@param what string                  who takes these options, for the error
---@param given T
---@param types table<string, string>  field -> its types, such as 'number or table'
---@return T
function tables.check_options(what, given, types)
  if type(given) ~= 'table' then error(('%s: expected a table, not a %s'):format(what, type(given)), 0) end
  for name, value in pairs(given) do
    local wanted = types[name]
    if not wanted then
      error(("%s: there is no option '%s'; use: %s"):format(what, tostring(name), table.concat(tables.sorted_keys(types), ', ')), 0)
    elseif not wanted:find(type(value), 1, true) then
      error(('%s: %s must be a %s, not a %s'):format(what, name, wanted, type(value)), 0)
    end
  end
  return given
end

return tables
