-- Fetches assertions by their ids, and perhaps all that they supersede.

local hex = require 'repository.hex'
local records = require 'assertions.records'

local IDS_AT_ONCE, LOOKUPS_AT_ONCE, SLOTS_MAX, SLOTS_PER_SHARD_MAX = 256, 2 ^ 18, 65535, 128

---@class cli.Chain
---@field follows boolean  superseded assertions are fetched too
---@field ids string[]  to fetch, each once
---@field has_id table<string, boolean>
---@field found cli.Assertion[]
---@field unknown string[]  the ids for which nothing has arrived
---@field is_cut boolean?  it has more than LENGTH_MAX assertions
local chain = { LENGTH_MAX = 10000 }

---@param ids string[]
---@param follows boolean
---@return cli.Chain
function chain.new(ids, follows)
  local self = setmetatable({ follows = follows, ids = {}, has_id = {}, found = {}, unknown = {} }, { __index = chain })
  for _, id in ipairs(ids) do
    records.check_id(id)
    self:want(id)
  end
  return self
end

---@param id string
function chain:want(id)
  if self.has_id[id] then return end
  self.is_cut = self.follows and #self.ids == chain.LENGTH_MAX
  if not self.is_cut then self.ids[#self.ids + 1], self.has_id[id] = id, true end
end

--- The node looks up each id in every slot, so with very many slots a full request would miss its deadline. A response does
--- not tell the slots of the shards, so this assumes the maximum.
---@param shards integer  0: not known yet
---@return integer
local function ids_at_once(shards)
  local slots = shards > 0 and math.min(shards * SLOTS_PER_SHARD_MAX, SLOTS_MAX) or SLOTS_MAX
  return math.min(IDS_AT_ONCE, math.floor(LOOKUPS_AT_ONCE / slots))
end

--- Appends the results for `ids`. If they do not fit into one response, fetches each half.
---@param db any
---@param out cli.Listing
---@param ids string[]
---@param results table[]
local function request(db, out, ids, results)
  local binary, half = {}, math.floor(#ids / 2)
  for i, id in ipairs(ids) do binary[i] = hex.decode(id) end
  local page = out:fetch(db, { ids = binary })
  if page.more and half > 0 then
    request(db, out, { unpack(ids, 1, half) }, results)
    request(db, out, { unpack(ids, half + 1) }, results)
  else
    for _, found in ipairs(page) do results[#results + 1] = found end
  end
end

--- Returns false if the list does not have the id.
---@param ids string[]
---@param id string
---@return boolean
local function remove(ids, id)
  for i = 1, #ids do
    if ids[i] == id then
      ids[i] = ids[#ids]
      ids[#ids] = nil
      return true
    end
  end
  return false
end

--- Stops when shards did not answer a request, because the next one would wait for them too.
---@param db any
---@param out cli.Listing
function chain:fetch(db, out)
  local requested = 0
  while out.missing == 0 and requested < #self.ids do
    local awaited, results = { unpack(self.ids, requested + 1, math.min(requested + ids_at_once(out.shards), #self.ids)) }, {}
    requested = requested + #awaited
    request(db, out, awaited, results)
    for _, found in ipairs(results) do
      local a = records.verified(found)
      if a and remove(awaited, a.id) then
        table.insert(self.found, a)
        out:note_replacements(a)
        for _, id in ipairs(self.follows and a.supersedes or {}) do self:want(id) end
      else
        out.bad = out.bad + 1
      end
    end
    for _, id in ipairs(awaited) do table.insert(self.unknown, id) end
  end
end

--- Returns what was found: each assertion before those that it supersedes, and otherwise the newest first. There are no
--- cycles, because an id is a hash of the ids that it supersedes.
---@return cli.Assertion[]
function chain:sorted()
  local found, sorted, place = self.found, {}, {}
  local above = {} -- by place: how many that supersede it are not in `sorted` yet; -1: it is there itself
  table.sort(found, function(a, b) return a.stamp > b.stamp or a.stamp == b.stamp and a.id < b.id end)
  for i, a in ipairs(found) do place[a.id], above[i] = i, 0 end
  local at = 1 -- no assertion before this place is free to come next
  local function count_above(a, change)
    for _, id in ipairs(a.supersedes or {}) do
      local i = place[id]
      if i then above[i], at = above[i] + change, math.min(at, i) end
    end
  end
  for _, a in ipairs(found) do count_above(a, 1) end
  for i = 1, #found do
    while above[at] ~= 0 do at = at + 1 end
    sorted[i], above[at] = found[at], -1
    count_above(sorted[i], -1)
  end
  return sorted
end

return chain
