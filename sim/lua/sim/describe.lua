-- A cluster as text, for the errors of specs.
--
--   at 95 s
--     store 1 in a: up, 2 regions, leads 1
--     ...
--     region  start   1  2  3  4  bytes  reads/s  writes/s
--     1       -       L  o  o  .  310    0        0
--     7       1:eu/   .  o  L  +  20480  0        12        2 -> 4
--     L leader, o voter, + learner
--     at 94 s: move of region 7, 2 -> 4, by policies: ...
--     seed 1

---@class Sim.Cluster
local cluster = require 'flotilla.sim.cluster'
local escaped = require 'flotilla.sim.shipped' 'lib.escaped'

local REGIONS_MAX, PROPOSALS_MAX, KEY_MAX = 20, 10, 24
local STEPS = { add = true, swap = true, remove = true } -- of a move: shown only if they are refused

-- Returns an encoded key as NAMESPACE:KEY, shortened and without control characters.
local function readable(key)
  if #key < 4 then return '-' end
  local a, b, c, d = key:byte(1, 4)
  local keys, rest = package.loaded['flotilla.keys'], key:sub(5) -- a spec that has keys of several parts has loaded it
  if keys and keys.head(rest, 1) then rest = keys.text(rest) end
  rest = escaped(rest, '[^ -~]')
  return ('%d:%s'):format(((a * 256 + b) * 256 + c) * 256 + d, #rest > KEY_MAX and rest:sub(1, KEY_MAX) .. '...' or rest)
end

local function arrow(x) return ('%s -> %s'):format(x.from or '-', x.to or '-') end

-- Returns rows of texts as lines with aligned columns.
local function align(rows)
  local widths, lines = {}, {}
  for _, row in ipairs(rows) do
    for i, cell in ipairs(row) do widths[i] = math.max(widths[i] or 0, #cell) end
  end
  for n, row in ipairs(rows) do
    local cells = {}
    for i, cell in ipairs(row) do cells[i] = cell .. (' '):rep(widths[i] - #cell) end
    lines[n] = table.concat(cells, '  '):gsub(' +$', '')
  end
  return lines
end

-- Returns a row of the table. `marks`: store id -> what its column shows.
local function row_of(before, stores, marks, after)
  for _, store in ipairs(stores) do before[#before + 1] = marks[store.id] or '.' end
  for _, cell in ipairs(after) do before[#before + 1] = cell end
  return before
end

local function regions_by_store(regions, stores)
  local ids = {}
  for _, store in ipairs(stores) do ids[store.id] = tostring(store.id) end
  local rows = { row_of({ 'region', 'start' }, stores, ids, { 'bytes', 'reads/s', 'writes/s' }) }
  for i = 1, math.min(#regions, REGIONS_MAX) do
    local r, marks = regions[i], {}
    for _, peer in ipairs(r.peers) do marks[peer.store] = peer.store == r.leader and 'L' or peer.role == 'voter' and 'o' or '+' end
    rows[i + 1] = row_of({ tostring(r.id), readable(r.start_key) }, stores, marks, { ('%.0f'):format(r.bytes),
      ('%.0f'):format(r.reads_per_s), ('%.0f'):format(r.writes_per_s), (r.from or r.to) and arrow(r) or nil })
  end
  local lines = align(rows)
  if #regions > REGIONS_MAX then lines[#lines + 1] = ('and %d more regions'):format(#regions - REGIONS_MAX) end
  lines[#lines + 1] = 'L leader, o voter, + learner'
  return lines
end

local function describe_proposal(p)
  return ('at %.0f s: %s of region %d%s, by %s: %s; %s'):format(p.at, p.kind, p.region, (p.from or p.to) and ', ' .. arrow(p) or '',
    p.by, p.reason, not p.accepted and 'refused: ' .. p.verdict or p.outcome ~= '' and p.outcome or 'under way')
end

--- Returns the state of the cluster as text: stores, a table of regions by store, the latest proposals, and the seed.
---@return string
function cluster:describe()
  local lines = { ('at %.0f s'):format(self:now()) }
  local function add(line) lines[#lines + 1] = line end
  if self.core:pd_leader() then
    local stores = self:stores()
    for _, s in ipairs(stores) do
      add(('store %d in %s: %s, %d regions, leads %d'):format(s.id, s.zone or '-', s.state, s.regions, s.leaders))
    end
    for _, line in ipairs(regions_by_store(self:regions(), stores)) do add(line) end
  else
    lines[1] = lines[1] .. ', there is no PD leader'
  end
  local proposals = {}
  for _, p in ipairs(self:proposals()) do
    if not (STEPS[p.kind] and p.accepted) then proposals[#proposals + 1] = p end
  end
  for i = math.max(1, #proposals - PROPOSALS_MAX + 1), #proposals do add(describe_proposal(proposals[i])) end
  local failure = self.failures[#self.failures]
  if failure then add(failure.what .. ': ' .. failure.error) end
  add(('seed %d'):format(self.seed))
  return table.concat(lines, '\n  ')
end

-- Raises an error that describes the cluster, at the line of the spec that has called flotilla.sim.
---@param message string
---@return any nothing it never returns
function cluster:_fail(message)
  local function is_own(frame) return frame.what == 'C' or frame.source:find 'flotilla/sim[./]' end
  local level = 1
  while debug.getinfo(level, 'S') and is_own(debug.getinfo(level, 'S')) do level = level + 1 end
  error(message .. '\n' .. self:describe(), level)
end
