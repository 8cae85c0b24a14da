-- The obstacles that `region why` names are true and complete. Each case puts random obstacles between a region and a
-- store. It then knows only the text: it removes what that names, and asks again, until the real command is accepted.
local sim = require 'flotilla.sim'

-- scripts/test-deep.sh runs 10 clusters, so 1,000 cases.
local CLUSTERS, CASES = tonumber(os.getenv 'SEEDS' or 1), 100

local RULES = {
  audit = "return { may_hold = function(store) return not store.flags.audit, 'flag audit' end }",
  legal = "return { scope = { from = 'c' }, may_hold = function(store) return not store.flags.legal, 'flag legal' end }",
  far = "return { may_lead = function(store) return not store.flags.far, 'flag far' end }",
  apart = "return { scope = { to = 'e' }, isolate = 'zone' }",
}

-- It gives reasons, but its proposals would be new obstacles.
local IDLE = [[
  local rounds = require 'lib.round'
  return { api = 1, name = 'idle', version = '1', kind = 'placement', params = rounds.params(),
    init = function() return rounds.state() end,
    plan = function(view, params, state)
      local round = rounds.begin(view, params, state)
      round:steps() round:repairs() round:hand_over() round:replicas() round:leaders()
    end }]]

local function set_flag(c, store, name, value) c:ask('store.set', { id = store, flags = { [name] = value } }) end

local function cancel_moves(c, matches)
  for _, region in ipairs(c:regions()) do
    if region.to and matches(region) then c:ask('region.cancel', { id = region.id }) end
  end
end

local function start(c, store)
  c:start(store)
  c:run(4)
end

-- A text of an obstacle, and what an operator does about it. `store` and `word` are from the text.
local REMEDIES = {
  ['forbids a voter on store (%d+) %(flag (%a+)%)'] = function(c, store, word) set_flag(c, store, word, '') end,
  ['forbids the leader on store (%d+) %(flag (%a+)%)'] = function(c, store, word) set_flag(c, store, word, '') end,
  ['store (%d+) is set to leaders=false'] = function(c, store) set_flag(c, store, 'leaders', '') end,
  ['store (%d+) is draining'] = function(c, store) c:ask('store.serve', { id = store }) end,
  ['store (%d+) is down'] = start,
  ['the replica on store (%d+)'] = start,
  ['has a directive already'] = function(c, _, _, id) c:ask('region.cancel', { id = id }) end,
  ['already moving to or from store (%d+)'] = function(c, store)
    cancel_moves(c, function(region) return region.to == store or region.from == store end)
  end,
}

local function remove(c, obstacle, id, removed)
  for pattern, remedy in pairs(REMEDIES) do
    local store, word = obstacle:match(pattern)
    if store then
      removed[pattern] = (removed[pattern] or 0) + 1
      remedy(c, tonumber(store), word, id)
      return c:run(0.4)
    end
  end
  error('no remedy is known for: ' .. obstacle)
end

local function begin_move(c, region, to)
  for _, peer in ipairs(region.peers) do
    if pcall(c.ask, c, 'region.move', { id = region.id, from = peer.store, to = to }) then return end
  end
end

local function add_obstacles(c, regions, region, store, count)
  local function sometimes(share) return math.random() < share end
  if sometimes(0.3) then begin_move(c, region, math.random(count)) end
  for _, other in ipairs(sometimes(0.15) and regions or {}) do begin_move(c, other, store) end
  for _, flag in ipairs { 'audit', 'legal', 'far', 'leaders' } do
    if sometimes(0.3) then set_flag(c, store, flag, flag ~= 'leaders') end
  end
  if sometimes(0.3) then c:ask('store.drain', { id = store }) end
  if sometimes(0.04) and store ~= regions[1].leader then
    c:kill(store)
    c:run(12)
  end
  c:run(0.4)
end

local function row_of(c, id, store)
  local why = c:admin('region.why', { id = id, decisions = 0 })
  assert.not_matches('could not give', table.concat(why.notes))
  for _, row in ipairs(why.stores) do
    if row.id == store then return row end
  end
end

local function try(c, id, row)
  if row.kind == 'move' then return pcall(c.ask, c, 'region.move', { id = id, from = row.from, to = row.id }) end
  return pcall(c.ask, c, 'region.transfer', { id = id, store = row.id, wait_ms = row.obstacles[1] and 0 })
end

local function run_case(c, count, removed)
  local regions, seen = c:regions(), {}
  local region = regions[math.random(2, #regions)]
  local store = (region.leader + math.random(count - 1) - 1) % count + 1 -- any but the leader
  add_obstacles(c, regions, region, store, count)
  local row = row_of(c, region.id, store)
  while row.obstacles[1] do
    local accepted, refusal = try(c, region.id, row)
    assert.is_false(accepted)
    assert.matches(row.obstacles[1], refusal, 1, true)
    local obstacle = row.obstacles[math.random(#row.obstacles)]
    assert.is_nil(seen[obstacle], obstacle)
    seen[obstacle] = true
    remove(c, obstacle, region.id, removed)
    row = row_of(c, region.id, store)
  end
  assert.is_string(row.reasons[1])
  assert(try(c, region.id, row))
  cancel_moves(c, function() return true end)
  c:ask('store.set', { id = store, flags = { audit = '', legal = '', far = '', leaders = '' } })
end

describe('region why', function()
  it('names obstacles whose removal ends, without a repeat, in a change that is accepted', function()
    local removed = {}
    for number = 1, CLUSTERS do
      local seed = (tonumber(os.getenv 'SEED' or '') or 1) + number - 1
      math.randomseed(seed)
      local count = math.random(4, 7)
      local c = sim.cluster { seed = seed, stores = count, zones = math.random(3, 4), rules = RULES }
      for key in ('abcdefgh'):gmatch '.' do c:split(key) end
      c:run(20)
      c:script('pd.lua', IDLE)
      c:run(3)
      c:wait(function() return c:is_healthy() end, 300)
      for _ = 1, CASES do run_case(c, count, removed) end
      c:close()
    end
    for pattern in pairs(CLUSTERS >= 10 and REMEDIES or {}) do assert.is_number(removed[pattern], pattern) end
    assert.is_number(removed['store (%d+) is draining'])
  end)
end)
