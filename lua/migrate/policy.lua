-- flotilla: migrate/policy.lua
--
-- Keeps stored policies working that were written for releases 0.1 to 0.3. To need this file is a flaw
-- (runtime/script/policy/flaws.h), so a new push cannot rely on it.

local limits_of = require 'lib.limits'
local ranks = require 'lib.ranks'

---@class kv.Migration
---@field flaw? string  the first thing that the policy has needed from here
local migrate = {}

---@type table<string, fun(own: table, shipped: table): true?>  by module. Returns true if the copy has needed it
local adapt = {}

-- Returns the stores of the list for which `keeps` is true, with the other fields of the list.
local function narrowed(stores, keeps)
  local some = setmetatable({}, { __index = function(_, key) return type(key) == 'string' and stores[key] or nil end })
  for _, store in ipairs(stores) do
    if keeps(store) then some[#some + 1] = store end
  end
  return some
end

-- Returns true if `rank` is worse than `best` by no criterion, except for the one at the place `except`.
local function is_as_good(rank, best, except)
  for i = 1, #rank do
    if i ~= except and rank[i] > best[i] then return false end
  end
  return true
end

-- Gives the stores that a copy has described the fields that it does not know, and applies the flags to them.
local function complete_stores(stores, known)
  local link = { whole = stores } -- as in placement.stores()
  for name, value in pairs(known) do
    if type(name) == 'string' and stores[name] == nil then stores[name] = value end
  end
  for _, store in ipairs(stores) do
    local same = known.by_id[store.id]
    for name, value in pairs(same) do
      if store[name] == nil and name ~= 'lost' and name ~= 'closed' then store[name] = value end
    end
    store.size, store.weight, store.lead = store.size * store.share, store.weight / store.share, store.lead / store.share
    if store.maintenance then store.lost, store.closed, store.reopens = same.lost, same.closed, false end
    setmetatable(store, link)
  end
  stores.lost = {}
  for _, store in ipairs(stores) do stores.lost[#stores.lost + 1] = store.lost and store.id or nil end
  return stores
end

-- A copy from before the rules knows neither them nor the flags of stores. It chooses among the stores that these allow
-- and prefer.
function adapt.placement(own, shipped)
  local stores_of, best, leader = own.stores, own.best, own.leader
  if own.replica_rank or not (stores_of and best and leader and own.leaderless) then return end

  function own.stores(view, params) return complete_stores(stores_of(view, params), shipped.stores(view, params)) end

  function own.best(stores, region, leaving, keep_reserve, how)
    local first, why, crowd, best_rank = shipped.best(stores, region, leaving, keep_reserve, how)
    if not best_rank then return first, why, crowd end
    for _, peer in ipairs(first and region.peers or {}) do
      if peer.store == first.id then return first, why, crowd end -- a learner gets a vote: no replica is placed
    end
    local rank_of = own.replica_ranks(stores, region, leaving, how == 'learner')
    return best(narrowed(stores, function(store)
      return is_as_good(rank_of(store), best_rank, ranks.at.crowd) and not (keep_reserve and region.bytes > store.room - store.reserve)
    end), region, leaving, keep_reserve)
  end

  function own.leader(stores, region, without, accepts)
    local _, best_rank = shipped.leader(stores, region, without, accepts)
    if not best_rank then return nil end
    local function may_lead(store)
      return store.serves and (not accepts or accepts(store)) and is_as_good(own.leader_rank(stores, region, store), best_rank)
    end
    local some = setmetatable({ by_id = {} }, { __index = stores }) -- the first release takes no `accepts`
    for _, peer in ipairs(region.peers) do
      local store = stores.by_id[peer.store]
      some.by_id[peer.store] = store and may_lead(store) and store or nil
    end
    return leader(some, region, without)
  end

  for _, name in ipairs { 'count', 'count_lead' } do
    local count = own[name]
    own[name] = count and function(stores, ...)
      count(stores, ...)
      shipped[name](setmetatable({ by_id = {} }, { __index = stores }), ...) -- without stores, it counts only for rules
    end
  end
  return true
end

-- A copy from before the rules leaves those regions to the shipped module that break a rule, or have learners by one.
function adapt.repair(own, shipped)
  local decide = own.decide
  if own.find_leader or not decide then return end
  function own.decide(region, ...) return ((region.misplaced or (region.learners or 0) > 0) and shipped.decide or decide)(region, ...) end
  return true
end

-- In an early copy every note is about a region.
adapt['lib.answer'] = function(own)
  local note = own.note
  if not own.new or pcall(note, own.new(1), nil, '') then return end
  function own.note(answer, region, why) return note(answer, region or { id = 'all' }, why) end
  return true
end

local function has_restrictions(stores)
  for _, store in ipairs(stores) do
    if store.maintenance or store.no_leaders then return true end
  end
  return stores.rules.hard
end

-- A copy from before passes/ has its passes inside, and runs no newer ones: its plans stay as they were. Only hard rules
-- and flags must hold, so with these the shipped repairs and hand-overs follow its own.
adapt['lib.round'] = function(own)
  if own.run or not own.begin then return end
  for _, name in ipairs { 'repairs', 'hand_over' } do
    local first, pass = own[name], require('passes.' .. name)
    own[name] = first and function(round)
      first(round)
      if not has_restrictions(round.stores) then return end
      round.result, round.shared, round.state.divided = round.result or round.answers, { joining = {} }, round.state.divided or {}
      pass.run(round, limits_of(pass.params, round.stores), {})
    end
  end
  for _, module in ipairs(modules 'passes') do
    local name = module:match '[^.]*$'
    own[name] = own[name] or function() end
  end
  own.answer_paused = own.answer_paused or function(round)
    round:relief()
    return round:answer()
  end
  return true
end

--- Mends what inheriting alone does not mend in a changed copy of a module (lib/inherit.lua).
---@param name string    of the module
---@param own table      the copy; changed in place
---@param shipped table
function migrate.adapt(name, own, shipped)
  if not adapt[name] or not adapt[name](own, shipped) then return end
  migrate.flaw = migrate.flaw
    or ('%s.lua: it is a copy from an early release: make your changes in a copy of the present file'):format((name:gsub('%.', '/')))
end

--- Notes that a script has used the name `old`.
---@param old string
---@param new string
function migrate.note_old_name(old, new) migrate.flaw = migrate.flaw or ('a script uses the old name %s: write %s'):format(old, new) end

return migrate
