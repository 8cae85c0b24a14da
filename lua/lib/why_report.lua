-- Runs region.why: joins what the checks (runtime/pd/plan/why.h), the policy (lib/why.lua) and the decisions say.

local decision_rows = require 'lib.decisions'
local distances = require 'lib.distances'
local parts_text = require 'lib.parts_text'
local readable_key = require 'lib.readable_key'

local ORDER = { 'leader', 'voter', 'learner', 'none' }
local STEPS = { add = true, swap = true, remove = true }

---@param facts table
---@param host kv.Host
---@return string[]
local function list_notes(facts, host)
  local notes, seen, policy = {}, {}, facts.policy or { notes = {} }
  local function add(text, prefix)
    if text and not seen[text] then notes[#notes + 1], seen[text] = (prefix or '') .. text, true end
  end
  local pause = host.call 'policy.paused'
  add(pause.paused and ('the policies are paused until %s, %s, by %s%s; `flotilla policy resume` ends that'):format(pause.ends,
    pause.repairs_paused and 'repairs too' or 'except repairs', pause.by, pause.reason ~= '' and (' (%s)'):format(pause.reason) or ''))
  add(facts.plan_error, 'the policy fails, so only urgent repairs are made: ')
  add(facts.hook_error, 'plans go on without a hook that fails: ')
  add(facts.policy_error, 'the policy could not give its reasons: ')
  add(facts.held, 'newer rules are not in force: ')
  for _, text in ipairs(facts.notes) do add(text) end
  for _, text in ipairs(policy.notes) do add(text) end
  if policy.has_reasons == false and not facts.plan_error then
    add 'the policy gives no reasons: it has no function why(), and does not use lib/round.lua (docs/reference/region-why.md)'
    for line in ((host.call 'plan.last' or {}).notes or ''):gmatch '[^\n]+' do
      local about = line:match '^region (%d+)'
      if not about or about == tostring(facts.region.id) then add(line, 'its last plan noted: ') end
    end
  end
  return notes
end

--- Returns the stores with their obstacles and reasons: the leader, the other replicas, then the rest.
---@param facts table
---@param known table[]  the rows of store.list
---@return table[]
local function list_stores(facts, known)
  local region, by_id, rows = facts.region, {}, {}
  for _, store in ipairs(known) do
    by_id[store.id] = { id = store.id, state = store.state, labels = store.labels, obstacles = {}, reasons = {} }
  end
  for i, change in ipairs(facts.changes) do
    local row, said = by_id[change.to] or {}, facts.policy and facts.policy.changes[i] or {}
    row.role, row.as_learner = row.state ~= 'removed' and 'none' or nil, change.learner and {} or nil
    local part = row.as_learner or row
    part.kind, part.from, part.obstacles, part.reasons = change.kind, said.from or change.sources[1], change.obstacles, said.reasons or {}
  end
  for _, peer in ipairs(region.peers) do
    if by_id[peer.store] then by_id[peer.store].role = peer.store == region.leader and 'leader' or peer.role end
  end
  for _, role in ipairs(ORDER) do
    for _, store in ipairs(known) do rows[#rows + 1] = by_id[store.id].role == role and by_id[store.id] or nil end
  end
  return rows
end

--- Gives each store its round trip to the leader. Returns what requests take from the zones that send them.
---@param region table
---@param rows table[]   of list_stores()
---@param known table[]  the rows of store.list
---@return { zone: string, share: number, read_ms: number?, write_ms: number? }[]  the busiest zone first
local function add_distances(region, rows, known)
  local measured, voters, count, callers, leader = distances.of(known), {}, 0, {}, nil
  for _, store in ipairs(known) do leader = store.id == region.leader and store or leader end
  if not leader then return callers end
  for _, row in ipairs(rows) do
    row.round_trip_ms = row.role ~= 'leader' and measured:between(leader, row) or nil
    if row.role == 'leader' or row.role == 'voter' then count, voters[#voters + 1] = count + 1, row.state ~= 'down' and row or nil end
  end
  for zone, share in pairs(region.request_zones or {}) do
    local read_ms, write_ms = measured:latency(zone, leader, measured:commit(leader, voters, count))
    callers[#callers + 1] = { zone = zone, share = share, read_ms = read_ms, write_ms = write_ms }
  end
  table.sort(callers, function(a, b) return a.share > b.share or a.share == b.share and a.zone < b.zone end)
  return callers
end

---@param host kv.Host
---@param id kv.U64
---@param limit integer
---@return table[]  the newest first, without the steps of a move that have succeeded
local function list_decisions(host, id, limit)
  local rows = {}
  for _, row in ipairs(decision_rows(host.call('policy.decisions', { region = id, limit = 200 }))) do
    local is_routine = STEPS[row.kind] and row.result:find '^done'
    rows[#rows + 1] = row.region == id and not is_routine and #rows < limit and row or nil
  end
  return rows
end

-- Returns NAMESPACE:('users', 42) for a key of several parts; else nil.
---@param key string?  encoded
---@return string?
local function with_parts(key)
  local text = key and parts_text(key:sub(5))
  return key and text and readable_key(key:sub(1, 4)) .. text
end

---@param arguments table
---@param host kv.Host
---@return table|string
return function(arguments, host)
  local facts = host.call('region.why', { id = arguments.id })
  local region = facts.region
  region.start_text, region.end_text = with_parts(region.start_key), with_parts(region.end_key)
  region.start_key, region.end_key = readable_key(region.start_key), readable_key(region.end_key)
  for i, says in ipairs(facts.policy and facts.policy.says or {}) do facts.rules[i].says = says ~= '' and says or nil end
  local notes, known = list_notes(facts, host), host.call('store.list', { round_trips = true })
  local why = { region = region, rules = facts.rules, notes = notes, stores = list_stores(facts, known),
    decisions = list_decisions(host, region.id, arguments.decisions) }
  why.zones = add_distances(region, why.stores, known)
  return arguments.text and require 'lib.why_text'(why) or why
end
