-- Scopes of rules as ranges of encoded keys, and an index that finds the rules of a region.
--
--   rules      [ whole cluster ...................................... )
--                        [ eu/ ................. )
--                             [ eu/de/ )
--   segments   [ 1       [ 12 [ 123    [ 12      [ 1                       between two boundaries the rules are the same
local scopes = {}

local RESTORING_NAME_BYTES = 45 -- of the final name, in a temporary one (cli/lua/restore/targets.lua)

---@class kv.Range: kv.GappedRange
---@field from string  the first encoded key
---@field to? string   the first encoded key after the range; nil: the range has no end
---@field namespace kv.Namespace  that of its keys; `default` for the whole cluster

---@class kv.Segment
---@field from string
---@field rules any[]  those that cover it, in the order in which scopes.index() got them

-- Returns a key of the namespace with this id as regions have it: after four bytes for the namespace.
---@param namespace integer
---@param key? string  nil: the start of the namespace
---@return string
function scopes.encode(namespace, key)
  local function byte(position) return math.floor(namespace / 256 ^ position) % 256 end
  return string.char(byte(3), byte(2), byte(1), byte(0)) .. (key or '')
end

---@param key string  encoded
---@return integer namespace
---@return string key  as clients write it
function scopes.decode(key)
  local a, b, c, d = (key .. '\0\0\0\0'):byte(1, 4)
  return ((a * 256 + b) * 256 + c) * 256 + d, key:sub(5)
end

-- Returns the first key after all keys with the prefix; nil if there is none.
---@param prefix string
---@return string?
function scopes.after(prefix)
  local stem, last = prefix:match '^(.*)([^\255])\255*$'
  return stem and stem .. string.char(last:byte() + 1)
end

-- Returns a function that gives the ranges of a scope, or an empty list and the reason why it has none in this cluster.
-- A scope also covers its namespace while `flotilla restore` fills that under a temporary name.
---@param namespaces table<string, kv.Namespace>
---@return fun(scope: kv.Scope): kv.Range[], string?
function scopes.resolver(namespaces)
  local restoring = {} -- the first bytes of a final name -> namespaces
  for name, namespace in pairs(namespaces) do
    local stem = name:match('^restoring%-(.+)%-' .. ('%x'):rep(8) .. '$')
    if stem then restoring[stem] = { namespace, unpack(restoring[stem] or {}) } end
  end
  return function(scope)
    if not scope.namespace then return { { from = '', namespace = namespaces.default } } end
    local ranges, found = {}, { unpack(restoring[scope.namespace:sub(1, RESTORING_NAME_BYTES)] or {}) }
    found[#found + 1] = namespaces[scope.namespace]
    for i, namespace in ipairs(found) do
      if namespace.hashed and (scope.from ~= '' or scope.to) then
        return {}, ('namespace "%s" spreads its keys over buckets: a scope must be all of it'):format(scope.namespace)
      end
      local to = scope.to and scopes.encode(namespace.id, scope.to) or scopes.encode(namespace.id + 1)
      ranges[i] = { from = scopes.encode(namespace.id, scope.from), to = to, namespace = namespace }
    end
    return ranges, not found[1] and ('there is no namespace "%s": create it, or correct the scope'):format(scope.namespace) or nil
  end
end

-- Divides all keys into segments. Rules without a range are left out.
---@param rules { from?: string, to?: string }[]
---@return kv.Segment[]  in the order of their keys; the first one begins at ''
function scopes.index(rules)
  local segments, at = { { from = '', rules = {} } }, { [''] = 1 }
  for _, rule in ipairs(rules) do
    for _, boundary in ipairs { rule.from or '', rule.to } do
      if not at[boundary] then segments[#segments + 1], at[boundary] = { from = boundary, rules = {} }, 0 end
    end
  end
  table.sort(segments, function(a, b) return a.from < b.from end)
  for i, segment in ipairs(segments) do at[segment.from] = i end
  for _, rule in ipairs(rules) do
    for i = at[rule.from] or #segments + 1, rule.to and at[rule.to] - 1 or #segments do table.insert(segments[i].rules, rule) end
  end
  return segments
end

-- Returns the position of the segment that has the key.
---@param segments { from: string }[]  in the order of their keys
---@param key string
---@return integer
function scopes.find(segments, key)
  local low, high = 1, #segments
  while low < high do
    local middle = math.ceil((low + high) / 2)
    if segments[middle].from <= key then low = middle else high = middle - 1 end
  end
  return low
end

-- Returns the segment of a region. If the region reaches into further segments, returns a new one with all their rules.
---@param segments kv.Segment[]
---@param region kv.Region
---@return kv.Segment
function scopes.of_region(segments, region)
  local first, end_key = scopes.find(segments, region.start_key), region.end_key
  local last = first
  while segments[last + 1] and (end_key == keys.INF or segments[last + 1].from < end_key) do last = last + 1 end
  if last == first then return segments[first] end
  local rules, seen = {}, {}
  for i = first, last do
    for _, rule in ipairs(segments[i].rules) do
      if not seen[rule] then rules[#rules + 1], seen[rule] = rule, true end
    end
  end
  return { from = region.start_key, rules = rules }
end

return scopes
