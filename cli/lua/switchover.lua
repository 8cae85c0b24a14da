-- flotilla backup stop-writes and resume-writes: the primary cluster's part of a planned switchover.
--
--   stop -> every store has it on disk, and no pending writes -> the highest stamp of any store -> the repositories reach that
--
-- A store that has the stop gives no further write a stamp. But it still takes the pending eventual writes of other stores, so
-- the stamps are read in a second round, when no store has any. Entries that are not yet committed have lower stamps too, and a
-- repository reaches a stamp only with all entries that can ever be committed below it.

local cli = require 'cli'
local posix = require 'posix'
local stamps = require 'repository.stamps'

local switchover = {}

local WAIT_MS, WAIT_MS_MAX, POLL_MS = 120000, 86400000, 200
local TELL_MS = 3000  -- without a terminal, a wait is printed when it has lasted so long
local AHEAD_MS = 2000 -- a store whose stamps are further ahead of another's is named
local SPREAD_MS = 5000 -- `resume-writes` waits at most so long for the stores, so that the next write succeeds
local RESUMED = 'do not promote a standby: somebody has resumed the writes meanwhile'
local RESUME = 'flotilla backup resume-writes --not-promoted'
local SILENT = 'the placement driver does not answer'

---@class switchover.Barrier
---@field stopped string  the time of the stop, as the status shows it
---@field ms number       no write has a stamp from this time on; a full second, so that it is printed exactly
---@field remark string   about a store whose stamps are ahead; or empty

--- Calls `find_obstacle` until it returns nil, and shows its results meanwhile. Fails at the deadline.
---@param deadline number  of posix.now()
---@param find_obstacle fun(): string?
local function wait(deadline, find_obstacle)
  local tell_at, told = posix.now() + TELL_MS, nil
  for obstacle in find_obstacle do
    if posix.now() >= deadline then
      cli.fail(cli.NO, 'do not promote a standby yet: %s. Writes stay stopped: run this command again, or %s', obstacle, RESUME)
    elseif obstacle ~= told and posix.now() >= tell_at and not cli.is_interactive() then
      cli.warn('waiting: %s', obstacle)
      tell_at, told = posix.now() + TELL_MS, obstacle
    end
    cli.sleep(POLL_MS, 'waiting: ' .. obstacle)
  end
end

--- Asks all stores once. Returns their answers if none will take or send another write, and otherwise the reason.
---@param stop any  the stamp of the stop
---@return table[]? stores
---@return string? obstacle
local function ask_stores(stop)
  local round, obstacles = cli.quietly(cli.call, 'backup.read_barrier'), {}
  if not round then return nil, SILENT end
  if u64(round.stop) ~= stop then cli.fail(cli.NO, RESUMED) end
  for _, missing in ipairs(round.missing) do
    obstacles[#obstacles + 1] = ('store %s has not confirmed the stop, because %s'):format(tostring(missing.store), missing.why)
  end
  for _, store in ipairs(round.stores) do
    if u64(store.stop) ~= stop then
      obstacles[#obstacles + 1] = ('store %s has not saved the stop'):format(tostring(store.id))
    elseif store.pending > 0 then
      obstacles[#obstacles + 1] = ('store %s has pending eventual writes (%d)'):format(tostring(store.id), store.pending)
    end
  end
  if obstacles[1] then return nil, table.concat(obstacles, '; ') end
  return round.stores
end

---@param stop any
---@param deadline number
---@return switchover.Barrier
local function wait_for_stores(stop, deadline)
  local stores, obstacle
  for _ = 1, 2 do
    wait(deadline, function()
      stores, obstacle = ask_stores(stop)
      return obstacle
    end)
  end
  table.sort(assert(stores), function(a, b) return u64(a.stamp) > u64(b.stamp) end)
  local highest, lowest = stamps.ms_of(u64(stores[1].stamp)), stamps.ms_of(u64(stores[#stores].stamp))
  local remark = (' (the timestamps of store %s are %.0f s ahead)'):format(tostring(stores[1].id), (highest - lowest) / 1000)
  cli.warn('all stores have stopped, and none has pending writes')
  local next_second = (math.floor(highest / 1000) + 1) * 1000
  return { stopped = cli.time(stamps.ms_of(stop)), ms = next_second, remark = highest - lowest > AHEAD_MS and remark or '' }
end

--- Returns the records of the repositories to wait for. Fails if there is none.
---@param all table[]
---@param name string?
---@return table[]
local function choose(all, name)
  local chosen, names = {}, {}
  for i, record in ipairs(all) do
    names[i] = record.repository
    if not name or record.repository == name then chosen[#chosen + 1] = record end
  end
  if not chosen[1] then
    cli.fail(cli.NO, 'writes are stopped, but %s. Run this command again then, or %s',
      all[1] and ('no changes are saved in %s: choose from %s'):format(name, table.concat(names, ', '))
        or 'no repository saves the changes: start flotilla backup follow', RESUME)
  end
  return chosen
end

---@param record table  of a repository that lacks writes
---@param ahead_ms number  how far the last write's stamp is ahead of the clock
---@return string
local function explain(record, ahead_ms)
  if ahead_ms > AHEAD_MS then
    return ('their timestamps are %.0f s ahead of the clock, which must reach them first, so check the clocks'):format(ahead_ms / 1000)
  end
  return record.problem or ('it has them up to %s, and `flotilla backup follow` must add the rest'):format(record.time)
end

---@param barrier switchover.Barrier
---@param name string?
---@param deadline number
---@return string names  of the repositories that have all writes
local function wait_for_repositories(barrier, name, deadline)
  local names
  wait(deadline, function()
    local status, obstacles = cli.quietly(cli.call, 'backup.read_last_good'), {}
    if not status then return SILENT end
    if status.writes_stopped ~= barrier.stopped then cli.fail(cli.NO, RESUMED) end
    names = {}
    for i, record in ipairs(choose(status.repositories or {}, name)) do
      names[i] = record.repository
      if u64(record.stamp) < stamps.of_ms(barrier.ms) then
        local why = explain(record, barrier.ms - status.now_ms)
        obstacles[#obstacles + 1] = ('the repository %s lacks the last writes: %s'):format(record.repository, why)
      end
    end
    return obstacles[1] and table.concat(obstacles, '; ') .. barrier.remark
  end)
  return table.concat(names, ', ')
end

--- The command `backup stop-writes`.
---@param given { repository: string?, wait: string? }
function switchover.stop(given)
  local deadline = posix.now() + (given.wait and cli.duration('wait', 1000, WAIT_MS_MAX) or WAIT_MS)
  local stop = u64(cli.call('backup.stop_writes').stop)
  cli.warn('writes are stopped since %s', cli.time(stamps.ms_of(stop)))
  local barrier = wait_for_stores(stop, deadline)
  local names, time = wait_for_repositories(barrier, given.repository, deadline), cli.time(barrier.ms)
  if u64(cli.call('backup.read_barrier').stop) ~= stop then cli.fail(cli.NO, RESUMED) end -- the status has only seconds
  cli.warn('every acknowledged write is saved. On the standby, run: flotilla restore REPOSITORY --promote --stopped-at %s', time)
  cli.show(cli.record('time repositories', { time = time, repositories = names }))
end

---@return boolean
local function is_any_store_stopped()
  for _, store in ipairs((cli.quietly(cli.call, 'backup.read_barrier') or {}).stores or {}) do
    if u64(store.stop) ~= u64(0) then return true end
  end
  return false
end

--- The command `backup resume-writes`. Its request names the stop: if it arrives after the command has failed, it must not end a
--- later stop, after which a standby may have been promoted.
---@param given { not_promoted: boolean? }
function switchover.resume(given)
  if not given.not_promoted and not cli.is_interactive() then
    cli.usage 'if a standby was promoted, both clusters would take writes: make sure that none was, and add --not-promoted'
  elseif not given.not_promoted then
    local question = 'If a standby was promoted, both clusters will take writes. Are you sure that no standby of %s was promoted?'
    require('history').ask(question:format(cli.endpoint), 'nothing was changed')
  end
  local arguments = { not_promoted = true, stop = u64(cli.call('backup.read_barrier').stop) }
  if cli.lacks('backup.resume_writes', 'stop') then arguments.stop = nil end -- as on a node of release 0.7
  local was_stopped = cli.call('backup.resume_writes', arguments).was_stopped
  local deadline = posix.now() + SPREAD_MS
  while is_any_store_stopped() and posix.now() < deadline do cli.sleep(POLL_MS) end
  cli.warn(was_stopped and 'writes are resumed' or 'writes were not stopped')
end

return switchover
