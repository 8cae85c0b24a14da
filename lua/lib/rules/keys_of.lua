-- flotilla: lib/rules/keys_of.lua
-- Makes one scope of a rule's `scope` and `except`. The ids of namespaces are not known yet, so its `bounds` have their
-- names instead: "default\0eu/" is a key of `default`, and "default\1" comes after all of them.
local ranges = require 'lib.rules.ranges'
local scopes = require 'lib.rules.scopes'

local TEXTS_MAX = 3 -- of a list, that the text of a scope spells out

---@class kv.ScopePart the keys of one namespace, as clients write them
---@field namespace string
---@field from string
---@field to? string
---@field gaps string[]

---@param list any[]
---@param separator string
---@param show fun(item: any): string
---@return string
local function first_few(list, separator, show)
  local texts = {}
  for i = 1, math.min(#list, TEXTS_MAX) do texts[i] = show(list[i]) end
  return table.concat(texts, separator) .. (#list > TEXTS_MAX and (' and %d more'):format(#list - TEXTS_MAX) or '')
end

---@param list kv.RuleScope[]
---@param quote fun(key: string): string
---@return string
local function describe(list, quote)
  return first_few(list, '; ', function(given)
    if given.table then
      return given.namespace .. ', table ' .. quote(given.prefixes[1]) -- with the tenant
        .. (given.indexes and ', indexes ' .. first_few(given.indexes, ', ', quote) or '')
    end
    return (given.namespace or 'default') .. (given.prefix and ', prefix ' .. quote(given.prefix) or '')
      .. (given.prefixes and ', prefixes ' .. first_few(given.prefixes, ', ', quote) or '')
      .. (given.from and ', from ' .. quote(given.from) or '') .. (given.to and ', to ' .. quote(given.to) or '')
  end)
end

---@param list kv.RuleScope[]
---@return kv.Bounds
local function bounds_of(list)
  local starts, ends = {}, {}
  for _, given in ipairs(list) do
    local name = given.namespace or 'default'
    local function add(from, to) starts[#starts + 1], ends[#ends + 1] = name .. '\0' .. from, name .. (to and '\0' .. to or '\1') end
    for _, prefix in ipairs(given.prefixes or { given.prefix }) do
      add(prefix, given.table and prefix .. '\255' or scopes.after(prefix)) -- the first keeps its parts, for those who read it
    end
    if not (given.prefixes or given.prefix) then add(given.from or '', given.to) end
  end
  return ranges.union(starts, ends)
end

---@param bounds kv.Bounds
---@return kv.ScopePart[]
local function parts_of(bounds)
  local parts = {}
  for i = 1, #bounds, 2 do
    local cut = assert(bounds[i]:find('\0', 1, true))
    local name, from, part = bounds[i]:sub(1, cut - 1), bounds[i]:sub(cut + 1), parts[#parts]
    if part and part.namespace == name then
      part.gaps[#part.gaps + 1], part.gaps[#part.gaps + 2] = part.to, from
    else
      part = { namespace = name, from = from, gaps = {} }
      parts[#parts + 1] = part
    end
    part.to = #bounds[i + 1] > cut and bounds[i + 1]:sub(cut + 1) or nil
  end
  return parts
end

---@param list kv.RuleScope[]
---@return string[]?  the prefixes of the tables whose tenants the scopes name
local function tenant_tables_of(list)
  local prefixes, has = {}, {}
  for _, given in ipairs(list) do
    local prefix = (given --[[@as kv.TableScope]]).tenant_table
    if prefix and not has[prefix] then prefixes[#prefixes + 1], has[prefix] = prefix, true end
  end
  return prefixes[1] and prefixes
end

---@param included kv.RuleScope[]  none: the whole cluster
---@param excluded kv.RuleScope[]
---@param quote fun(key: string): string
---@return kv.Scope?  nil: no key is left
return function(included, excluded, quote)
  local left_out = bounds_of(excluded)
  local bounds = ranges.minus(included[1] and bounds_of(included) or { '', ranges.END }, left_out)
  local text = (included[1] and describe(included, quote) or 'the whole cluster')
    .. (excluded[1] and '; except ' .. describe(excluded, quote) or '')
  if not included[1] then return { from = '', text = text, bounds = bounds, parts = excluded[1] and parts_of(left_out) } end
  local parts = parts_of(bounds)
  return parts[1] and { namespace = parts[1].namespace, from = parts[1].from, to = parts[1].to, text = text, bounds = bounds,
    parts = bounds[3] and parts, tenant_tables = tenant_tables_of(included) }
end
