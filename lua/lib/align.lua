-- `region merge` for neighbours on different stores.
--
--   1. the voters of the smaller region move to the stores of the other one, or the other way round if that is refused
--   2. one store becomes the leader of both
--   3. learners are removed; the policies add them again afterwards
--   4. the merge
--
-- Before each step, all remaining ones are planned anew and pass the checks of the placement driver. So no data is copied
-- for a merge that would be refused, and a merge that was interrupted continues from wherever the regions are.

local dry_run = require 'lib.dry_run'
local error_codes = require 'lib.error_codes'

local align = {}

local POLL_MS, PATIENCE_MS = 200, 60000
local REPEATS_MAX = 5 -- of one step

--- Returns true if the next attempt may succeed. A region that the PD leader does not find is gone.
---@param code string?
---@return boolean
local function is_passing(code) return error_codes.is_temporary(code) and code ~= 'REGION_NOT_FOUND' end

--- Returns the stores on which a region has this role, and `other` has not.
---@param role string
---@param region table
---@param other table?
---@return any[]
local function stores_of(role, region, other)
  local stores, shared = {}, {}
  for _, peer in ipairs(other and other.peers or {}) do shared[tostring(peer.store)] = peer.role == role end
  for _, peer in ipairs(region.peers) do
    if peer.role == role and not shared[tostring(peer.store)] then stores[#stores + 1] = peer.store end
  end
  return stores
end

--- Returns a region as it is after a move. If its leader leaves, the new replica is assumed to lead.
---@param region table
---@param move { from: any, to: any }
---@return table
local function after(region, move)
  local peers = { move.to and { store = move.to, role = 'voter' } }
  for _, peer in ipairs(region.peers) do
    if peer.store ~= move.from and peer.store ~= move.to then peers[#peers + 1] = peer end
  end
  return { id = region.id, bytes = region.bytes, peers = peers, leader = region.leader == move.from and move.to or region.leader }
end

--- Returns the first of some proposals that the checks accept. If there is none, raises an error.
---@param host kv.Host
---@param proposals table[]  each with its `region` as it will be by then
---@return table
local function first_accepted(host, proposals)
  local refusal
  for _, p in ipairs(proposals) do
    p.id, p.peers, p.leader, p.region = p.region.id, p.region.peers, p.region.leader, nil
    local verdict = host.call('region.try', p)
    if verdict.accepted then return p end
    if not refusal or is_passing(verdict.code) then
      refusal = ('%s: cannot %s: %s'):format(verdict.code, dry_run.describe(p), verdict.why)
    end
  end
  error(refusal, 0)
end

--- Returns the steps that bring `region` to the stores of `other`.
---@param host kv.Host
---@param region table
---@param other table
---@return table[]
local function steps_towards(host, region, other)
  local steps = {}
  while stores_of('voter', region, other)[1] or stores_of('voter', other, region)[1] do
    local sources, targets, moves = stores_of('voter', region, other), stores_of('voter', other, region), {}
    for i = 1, math.max(#sources, 1) do -- a rule that isolates zones accepts only some pairs
      for k = 1, math.max(#targets, 1) do moves[#moves + 1] = { kind = 'move', region = region, from = sources[i], to = targets[k] } end
    end
    local move = first_accepted(host, moves)
    move.bytes = move.to and region.bytes
    steps[#steps + 1], region = move, after(region, move)
  end
  if region.leader ~= other.leader then
    if tostring(region.id) == '1' then region, other = other, region end -- the PD leader should stay
    steps[#steps + 1] = first_accepted(host, {
      { kind = 'transfer_leader', region = region, to = other.leader }, { kind = 'transfer_leader', region = other, to = region.leader },
    })
  end
  for _, each in ipairs { region, other } do
    for _, store in ipairs(stores_of('learner', each)) do
      steps[#steps + 1] = first_accepted(host, { { kind = 'move', region = each, from = store } })
    end
  end
  return steps
end

--- Returns all steps of a merge, as proposals.
---@param host kv.Host
---@param left table
---@param right table
---@return table[]
local function plan(host, left, right)
  local merged, small, large = left, right, left
  for _, store in ipairs(stores_of('learner', left)) do merged = after(merged, { from = store }) end
  local merge = first_accepted(host, { { kind = 'merge', region = merged, right = right.id } })
  if left.bytes < right.bytes then small, large = left, right end
  local ok, steps, code = error_codes.try(steps_towards, host, small, large)
  if not ok and is_passing(code) then error(steps, 0) end
  if not ok then steps = steps_towards(host, large, small) end
  steps[#steps + 1] = merge
  return steps
end

---@param host kv.Host
---@param left table
---@return table right
local function find_neighbour(host, left)
  if not left.end_key then
    error(('FAILED_PRECONDITION: region %s has no right neighbour: name the region before it'):format(tostring(left.id)), 0)
  end
  local right = host.call('region.list', { after = left.start_key, limit = 1 })[1]
  if not right or right.start_key ~= left.end_key then error('UNAVAILABLE: its right neighbour is not known yet', 0) end
  return right
end

--- The dry run of region.merge.
---@param arguments table
---@param host kv.Host
---@return table
function align.check(arguments, host)
  local result = { region = arguments.id, would = {}, copy_bytes = 0 }
  local left = host.call('region.show', { id = arguments.id })
  for i, step in ipairs(plan(host, left, find_neighbour(host, left))) do
    result.would[i], result.copy_bytes = { step = i, what = dry_run.describe(step) }, result.copy_bytes + (step.bytes or 0)
  end
  return result
end

--- Runs the verb region.merge, which cannot wait for replicas to move. If that would help, the error says so.
---@param arguments table
---@param host kv.Host
---@return table
function align.merge_aligned(arguments, host)
  local ok, result, code = error_codes.try(host.call, 'region.merge', arguments)
  if ok then return result end
  if code == 'FAILED_PRECONDITION' and pcall(align.check, arguments, host) then
    result = ('%s; `flotilla region merge %s` aligns and merges them'):format(result, tostring(arguments.id))
  end
  error(result, 0)
end

--- Returns where a region ends, as a text that sorts like the keys, and is safe in JSON and on a command line.
---@param region table
---@return string
local function boundary_of(region)
  return region.end_key and 'at-' .. region.end_key:gsub('.', function(c) return ('%02x'):format(c:byte()) end) or 'end'
end

--- Begins the next step, unless one is under way. Fills `state`, as align.step() describes it.
---@param host kv.Host
---@param arguments table
---@param state table
local function advance(host, arguments, state)
  local left = host.call('region.show', { id = arguments.id })
  state.boundary = state.boundary or boundary_of(left)
  if boundary_of(left) < state.boundary then error('FAILED_PRECONDITION: the region was split meanwhile: see region list', 0) end
  if boundary_of(left) > state.boundary then
    state.merged = { region = arguments.id, accepted = true, outcome = 'done' }
    return
  end
  local right = find_neighbour(host, left)
  for _, r in ipairs { left, right } do
    state.moving = (r.from or r.to) and dry_run.describe { kind = 'move', id = r.id, from = r.from, to = r.to }
    if state.moving then return end
    if r.busy or tostring(r.leader) == '0' then error(('SERVER_IS_BUSY: region %s is busy or has no leader'):format(tostring(r.id)), 0) end
  end
  local step = plan(host, left, right)[1] or { kind = 'merge' }
  if step.kind == 'merge' then
    state.merged = host.call('region.merge', { id = left.id, right = right.id, wait_ms = arguments.wait_ms })
    return
  end
  local partner = step.id == left.id and right.id or left.id -- balance must not move it away meanwhile
  if step.kind == 'move' then
    host.call('region.move', { id = step.id, from = step.from, to = step.to, partner = partner })
  else
    host.call('region.transfer', { id = step.id, store = step.to, partner = partner })
  end
  state.began = dry_run.describe(step)
end

--- Runs region.merge_step. The result has `boundary`, for the next call, and one of the other fields.
---@param arguments table
---@param host kv.Host
---@return { boundary: string?, began: string?, moving: string?, obstacle: string?, merged: table? }
function align.step(arguments, host)
  local state = { boundary = arguments.boundary }
  local ok, why = pcall(advance, host, arguments, state)
  if ok then return state end
  local code, reason = error_codes.read(why)
  if not is_passing(code) then error(why, 0) end
  state.obstacle = reason
  return state
end

--- Takes steps until the regions have merged. A move may take any time: the policies cancel one that is stuck.
---@param cli kv.Cli
---@param arguments table
local function finish(cli, arguments)
  local repeats, waited_ms = {}, 0
  while true do
    local state = cli.call('region.merge_step', arguments)
    if state.merged then return cli.show_answer('region.merge', cli.record('region accepted outcome', state.merged)) end
    arguments.boundary, waited_ms = state.boundary, state.obstacle and waited_ms + POLL_MS or 0
    if waited_ms > PATIENCE_MS then cli.fail(cli.NO, 'no progress for a minute: %s', state.obstacle) end
    if state.began then
      cli.note(('to align the regions: %s\n'):format(state.began))
      repeats[state.began] = (repeats[state.began] or 0) + 1
      if repeats[state.began] == REPEATS_MAX then
        cli.fail(cli.NO, 'this step keeps failing, or a policy undoes it: see flotilla policy decisions.\n'
          .. 'flotilla policy pause --for 10m holds the policies back')
      end
    end
    cli.sleep(POLL_MS, state.obstacle and 'waiting for the placement driver' or 'waiting for a replica to move')
  end
end

--- Runs `region merge`.
---@param cli kv.Cli
---@param arguments table
---@return integer
function align.command(cli, arguments)
  cli.connect()
  if arguments.dry_run then return cli.run('region.merge', arguments) end
  cli.catch_interrupts()
  local code = cli.attempt(finish, cli, arguments)
  if code == cli.INTERRUPTED then
    cli.warn 'interrupted: a step under way goes on. If `region list` still shows both regions, the same command continues'
  end
  return code
end

return align
