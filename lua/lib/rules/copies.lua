-- flotilla: lib/rules/copies.lua
-- A copy of a namespace has the hard rules of its own name, and of each name in its `origin`:
--
--   namespaces   [ orders      )[ shop )[ orders-old  )      origin = 'orders'
--   rule eu         [ eu/ )                [ eu/ )           scope = { namespace = 'orders', prefix = 'eu/' }
--
-- A rule for the whole cluster leaves out of a copy what it leaves out of the first origin, and nothing else.
local members = require 'lib.rules.members'
local ranges = require 'lib.rules.ranges'

local copies = {}

local ORIGIN_BYTES_MAX = 255 -- as in runtime/storage/layout.h

--- Returns the origin of a namespace that gets the rows of another one; nil if it needs none. If a chain of copies is too
--- long, it keeps the first name and the latest ones.
---@param source string         the name of the other one
---@param source_origin? string
---@param name string           of the new one
---@return string?
function copies.origin_of(source, source_origin, name)
  local names, has = {}, {}
  for each in ('%s %s'):format(source_origin or '', source ~= name and source or ''):gmatch '%S+' do
    if not has[each] then names[#names + 1], has[each] = each, true end
  end
  while #table.concat(names, ' ') > ORIGIN_BYTES_MAX do table.remove(names, 2) end
  return names[1] and table.concat(names, ' ')
end

--- Lists the copies under the names in their origins. Copies of one name are in different tables.
--- Returns a resolver for each table.
---@param namespaces table<string, kv.Namespace>
---@param is_first_only boolean
---@return (fun(scope: kv.Scope): kv.FamilyRange[])[]
local function resolvers_by_origin(namespaces, is_first_only)
  local layers, counts = {}, {}
  for _, namespace in pairs(namespaces) do
    for name in (namespace.origin or ''):gmatch '%S+' do
      local n = (counts[name] or 0) + 1
      counts[name], layers[n] = n, layers[n] or {}
      layers[n][name] = namespace
      if is_first_only then break end
    end
  end
  for i, layer in ipairs(layers) do layers[i] = members.resolver(layer) end
  return layers
end

--- Makes one range of several. A namespace that is a member under several names counts once, under its own.
---@param list kv.FamilyRange[]  not empty
---@param names table<integer, string>  of the namespaces, by id
---@return kv.FamilyRange
local function join(list, names)
  if not list[1].members then
    local range = ranges.of_bounds(ranges.join(list)) --[[@as kv.FamilyRange]]
    range.namespace = list[1].namespace
    return range
  end
  local all, by_id = {}, {}
  for _, range in ipairs(list) do
    for _, member in ipairs(range.members) do
      local id = member.namespace.id
      if by_id[id] then
        by_id[id].bounds = ranges.join { ranges.of_bounds(by_id[id].bounds), ranges.of_bounds(member.bounds) }
      else
        by_id[id] = { name = names[id], namespace = member.namespace, bounds = member.bounds }
        all[#all + 1] = by_id[id]
      end
    end
  end
  return members.range_of(all)
end

--- The same as members.resolver(), but with the keys of copies. A namespace is not missing if there is a copy of it.
---@param namespaces table<string, kv.Namespace>
---@return fun(scope: kv.Scope): kv.FamilyRange[], string?
function copies.resolver(namespaces)
  local by_own_name, by_any_origin = members.resolver(namespaces), resolvers_by_origin(namespaces, false)
  if not by_any_origin[1] then return by_own_name end
  local names, originals, known = {}, {}, members.copy_of(namespaces)
  for name, namespace in pairs(namespaces) do
    names[namespace.id], originals[name] = name, not namespace.origin and namespace or nil
    for origin in (namespace.origin or ''):gmatch '%S+' do known[origin] = known[origin] or namespace end
  end
  local of_known, of_originals = members.resolver(known), members.resolver(originals)
  local by_first_origin = resolvers_by_origin(namespaces, true)
  return function(scope)
    local why = select(2, of_known(scope))
    if scope.namespace then
      local list = by_own_name(scope)
      for _, resolve in ipairs(by_any_origin) do
        for _, range in ipairs((resolve(scope))) do list[#list + 1] = range end
      end
      return { list[1] and join(list, names) }, why
    end
    local bounds = ranges.bounds(of_originals(scope)[1])
    for _, resolve in ipairs(by_first_origin) do
      bounds = ranges.minus(bounds, ranges.minus({ '', ranges.END }, ranges.bounds(resolve(scope)[1])))
    end
    local range = ranges.of_bounds(bounds) --[[@as kv.FamilyRange]]
    range.namespace = namespaces.default
    return { range }, why
  end
end

return copies
