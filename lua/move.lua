-- Returns the next step of a directive. A directive moves a replica from one store to another. Meanwhile the region
-- never has fewer voters than before. The steps from store 1 to store 4:
--
--   add 4              store 4 gets a learner
--   (wait)             until the learner has caught up
--   transfer_leader    only if store 1 leads the region
--   swap 1, 4          the replica on 4 becomes a voter, and that on 1 a learner, in one change
--   remove 1
--
-- Without `from` a directive only adds a replica, without `to` it only removes one. If the new replica is to stay a
-- learner, there is no swap.
--
-- The step depends only on the present state of the region. So it does no harm if a step was lost, repeated, or done by
-- an administrator.

local choose = require 'lib.choose'
local machines = require 'lib.machines'
local placement = require 'placement'

local move = {
  api = 1,
  name = 'move',
  version = '1.0.0',
  kind = 'move',
  params = {
    patience_ms = { type = 'number', default = 1800000, min = 1000, doc = 'a directive without progress for this long is given up' },
    unreachable_ms = { type = 'number', default = 60000, min = 1000,
      doc = 'a directive is given up if its new replica does not answer the leader for this long' },
  },
}

local function peer_on(region, store)
  for _, peer in ipairs(region.peers) do
    if store ~= nil and peer.store == store then return peer end
  end
end

-- Returns true if a majority of the voters is alive after `from` has become a learner and `to` a voter.
local function keeps_majority(region, from, to)
  local voters, alive = 0, 0
  for _, peer in ipairs(region.peers) do
    if peer.store ~= from.store and (not peer.learner or to and peer.store == to.store) then
      voters = voters + 1
      if peer.alive then alive = alive + 1 end
    end
  end
  return alive * 2 > voters
end

local function step(kind, from, to, reason) return { kind = kind, from = from, to = to, reason = reason } end

-- Checks whether the new replica `to` can become a voter. `to` is nil until the replica is added. Returns:
--   the step `add`      the replica does not exist yet
--   the step `cancel`   its store cannot take it
--   nil and a reason    it has to wait
--   nil                 it can become a voter now
local function step_before_voting(region, to, stores)
  local name, store = 'store ' .. tostring(region.to), stores.by_id[region.to]
  local obstacle = not store and 'unknown' or store.closed
  -- The store is up, and only its heartbeat is missing, as after a change of the PD leader. So wait, do not cancel.
  if obstacle and store and store.reopens then return nil, ('%s is %s'):format(name, obstacle) end
  if obstacle then return step('cancel', nil, nil, ('%s is %s'):format(name, obstacle)) end
  if not to and region.bytes > store.room then return step('cancel', nil, nil, name .. ' has no room for it any more') end
  if not to then return step('add', nil, region.to, name .. ' gets a learner first') end
  if not to.alive then return nil, 'the leader receives nothing from ' .. name end
  if to.behind > stores.params.behind_max then return nil, ('%s lacks %.0f entries'):format(name, to.behind) end
end

-- Returns the next step of the region's directive, or nil and the reason to wait.
local function next_step(region, stores)
  local from, to = peer_on(region, region.from), peer_on(region, region.to)
  -- to_lacks_vote: the new replica is not a voter yet; from_votes: the old replica is still a voter
  local to_lacks_vote, from_votes = region.to and not (to and not to.learner), from and not from.learner
  if to_lacks_vote then
    local first_step, why_wait = step_before_voting(region, to, stores)
    if first_step or why_wait then return first_step, why_wait end
  end
  if region.to_learner then
    if from then return step('remove', region.from, nil, 'the new learner has caught up') end
    return nil, 'the new learner has caught up'
  end
  if from_votes and from.leader then
    local new_leader, rank = choose.leader(stores, region, region.from)
    local why = ('store %s leads the region and gives its replica away'):format(tostring(region.from))
    local newcomer_is_better = new_leader and to_lacks_vote
      and not machines.are_shared(stores.by_id[region.from], stores.by_id[region.to])
      and placement.compare(placement.leader_rank(stores, region, stores.by_id[region.to]), rank) < 0
    if new_leader and not newcomer_is_better then return step('transfer_leader', nil, new_leader.id, why) end
    if not to_lacks_vote or machines.must_hand_over(region, stores.by_id[region.from], stores.by_id[region.to]) then
      why = to_lacks_vote and 'no replica on another machine can lead it' or 'no other replica can lead it'
      for _, peer in ipairs(region.peers) do
        local store = stores.by_id[peer.store]
        if peer.store ~= from.store and not peer.learner and store and not store.lost then return nil, why end
      end
      return step('cancel', nil, nil, why) -- the other voters must be replaced first, and no repair begins beside a directive
    end
    -- a swap without `from` only makes the new replica a voter
    return step('swap', nil, region.to, 'it becomes a voter, so that another replica can lead')
  end
  if from_votes and not keeps_majority(region, from, to) then return nil, 'too few of the others are alive' end
  if to_lacks_vote or from_votes then
    return step('swap', from_votes and region.from or nil, to_lacks_vote and region.to or nil, 'the new replica has caught up')
  end
  if from then return step('remove', region.from, nil, 'it is not a voter any more') end
  return step('cancel', nil, nil, 'it is done')
end

---@param region kv.Region      with a directive
---@param stores kv.Standing[]  placement.stores(view, ...)
---@param params table          patience_ms; with `silent_ms` also unreachable_ms
---@param waited_ms number      time since the directive's last step
---@param silent_ms? number     for how long the new replica has not answered the region's leader; nil: not known
---@return table? step          add, swap, remove, transfer_leader or cancel
---@return string? why          the reason to wait
function move.step(region, stores, params, waited_ms, silent_ms)
  local obstacle = placement.leaderless(stores, region)
  local why, proposal = obstacle, nil
  if not obstacle then proposal, why = next_step(region, stores) end
  -- Cancels the directive if the region's leader has not reported for a long time. Only a limited number of directives
  -- may run, per store and per cluster, so a stuck one could block others forever.
  if region.reported_ms >= stores.params.max_down_ms then
    return step('cancel', nil, nil, ('its leader does not report for %.0f s'):format(region.reported_ms / 1000))
  end
  -- The target store sends heartbeats, but the leader cannot reach it.
  if not obstacle and silent_ms and silent_ms >= params.unreachable_ms then
    return step('cancel', nil, nil, ('store %s has not answered the leader for %.0f s'):format(tostring(region.to), silent_ms / 1000))
  end
  -- Cancels a directive that has made no progress for too long, even if there is a next step. Earlier plans have
  -- proposed that step in vain: the placement driver refuses it, or the leader cannot carry it out.
  if waited_ms > params.patience_ms and not region.busy and not (proposal and proposal.kind == 'cancel') then
    return step('cancel', nil, nil, ('no step for %.0f s: %s'):format(waited_ms / 1000, why or proposal.reason))
  end
  return proposal, why
end

return move
