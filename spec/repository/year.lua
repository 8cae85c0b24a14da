-- A year of a schedule with accidents, and the checks between its runs.

local process = dofile 'spec/repository/process.lua'
local promises = dofile 'spec/repository/promises.lua'
local world = dofile 'spec/repository/world.lua'

local year = {}

local HOUR, DAY = 3600000, 86400000
local CALM_DAYS = 20 -- at the end

---@param w model.World
---@param given table<string, string?>
---@param p table
---@return model.Process
local function start(w, given, p)
  given.repository, given.key = w.repository, given.key or 'backup.key'
  p.variables = { AWS_ACCESS_KEY_ID = 'a', AWS_SECRET_ACCESS_KEY = 'b', RCLONE_PROGRESS = w:chance(0.05) and 'true' or nil }
  w.last = p
  return process.start(w, p, given)
end

---@param w model.World
---@param given table<string, string?>
---@return table<string, string?>
local function with_retention(w, given)
  for unit, n in pairs(w.keep) do given[unit == 'days' and 'keep' or 'keep-' .. unit] = n .. (unit == 'days' and 'd' or '') end
  return given
end

---@param w model.World
---@return model.Process
local function back_up(w)
  local given = { action = 'run', ['full-every'] = w.full_every, ['new-cluster'] = w.is_new_cluster and '' or nil }
  local p = { machine = 'runner', may_delete = not w.is_append_only, is_new_cluster = w.is_new_cluster }
  return start(w, w.is_append_only and w:chance(0.9) and given or with_retention(w, given), p)
end

--- Prunes. Without faults, --dry-run must name exactly the files that go.
---@param w model.World
local function prune(w)
  local is_compared, named, before = not next(w.offsets) and w:chance(0.2), {}, {}
  local function run(dry)
    local p = { machine = 'pruner', may_delete = true, is_spared = is_compared }
    return start(w, with_retention(w, { action = 'prune', ['dry-run'] = dry }), p)
  end
  for _, line in ipairs(is_compared and run('').said or {}) do named[line:match '^would delete (.*)' or ''] = true end
  for name in pairs(w.files) do before[name] = true end
  if run().code ~= 0 or not is_compared then return end
  for name in pairs(before) do assert(not w.files[name] == (named[name] or false), '--dry-run is wrong about ' .. name) end
  w:count 'dry runs'
end

-- ---- Accidents ----

--- Calls `undo` after some days.
---@param w model.World
---@param days number
---@param undo function
local function later(w, days, undo) w.pending[#w.pending + 1] = { ms = w.now + days * DAY, undo = undo } end

--- Returns a file of a backup, mostly one that the last backup needs.
---@param w model.World
---@return string, model.File?
local function pick_file(w)
  local backup = w:chance(0.3) and w:pick(w.backups) or w.backups[#w.backups]
  while backup.parent and w:chance(0.9) do backup = backup.parent end
  local name = w:chance(0.4) and backup.name .. '.manifest' or w:pick(backup.files).name
  return name, w.files[name]
end

---@type table<string, fun(w: model.World)>
local accidents = {}

function accidents.change(w)
  local _, file = pick_file(w)
  if not file then return end
  file.bad, file.text = w:draw(0, 2 ^ 30) % file.bytes, file.text and file.text:gsub('name=', 'nome=')
end

function accidents.vanish(w)
  local name, file = pick_file(w)
  w.files[name] = nil
  if file and w:chance(0.8) then later(w, w:draw(1, 12), function() w.files[name] = file end) end
end

-- The repository moves to another storage, and the copy takes a while. The files of the last backup go first.
function accidents.half_copy(w)
  local names, away = {}, {}
  for name in pairs(w.files) do names[#names + 1] = name end
  table.sort(names)
  for _, name in ipairs(names) do
    if name < w.backups[#w.backups].name or name:find '^lock' then
      if w:chance(0.4) then away[name], w.files[name] = w.files[name], nil end
    end
  end
  later(w, 1, function() for name, file in pairs(away) do w.files[name] = file end end)
end

function accidents.archive(w)
  local _, file = pick_file(w)
  if not file then return end
  file.is_archived = true
  later(w, w:draw(1, 30), function() file.is_archived = nil end)
end

-- If all clocks are one, only a large jump can be noticed. Each jump has time to show in the backups before the next.
function accidents.jump(w)
  if w.now < (w.next_jump or 0) or w.now < w.released_until and w.machines.node == w.machines.storage then return end
  local machine = w.machines[w:pick { 'node', 'runner', 'storage', 'pruner' }]
  local size = w:pick(w.machines.node == w.machines.storage and { 10 * DAY, 400 * DAY } or { HOUR, 5 * HOUR, 3 * DAY, 400 * DAY })
  w.offsets[machine], w.next_jump = size * w:pick { 1, 1, -1 }, w.now + 30 * DAY
  later(w, w:draw(1, 8) / 4, function() w.offsets[machine] = nil end)
end

function accidents.lose_rows(w) w.rows = math.floor(w.rows / 3) end

function accidents.found_again(w)
  if w.awaits_restore or w.is_new_cluster or w.now < w.released_until then return end
  local rows = w.rows
  w:found(0)
  w.awaits_restore = true
  later(w, w:draw(1, 3), function() w.rows, w.awaits_restore, w.is_new_cluster = w:pick { rows, 0 }, false, true end)
end

-- A recovery without region 1 keeps only the directories of the stores that are left.
function accidents.recover(w)
  if w.now >= w.released_until + 5 * DAY then w.marks, w.last_good = { ('%x'):format(w.pids), w.marks[2] }, nil end
end

function accidents.bad_network(w)
  w.fault_rate = 0.1
  later(w, w:draw(1, 4), function() w.fault_rate = 0.004 end)
end

function accidents.stop_schedule(w) w.stopped_until = w.now + w:draw(1, 10) * DAY end

local ACCIDENTS = {
  'change', 'change', 'change', 'vanish', 'vanish', 'vanish', 'archive', 'jump', 'jump', 'lose_rows', 'found_again', 'recover',
  'bad_network', 'stop_schedule', 'half_copy',
}

-- ---- Checks ----

--- Returns the name of the backup that a restore reads; nil: it fails.
---@param w model.World
---@param at string
---@return string?
local function find(w, at)
  local streams = start(w, { action = 'find', key = 'restore.key', at = at }, { machine = 'pruner', is_spared = true }).result
  local backup = streams and w.by_name[streams[#streams].name]
  for i = streams and #streams or 0, 1, -1 do
    assert(backup.name == streams[i].name and (i > 1 or not backup.parent), 'a restore reads a wrong chain')
    backup = backup.parent
  end
  return streams and streams[#streams].name
end

--- The time just after a backup must lead to it, or to a warning that names it.
---@param w model.World
---@param backup model.Backup
local function check_time(w, backup)
  local at = process.print_time(backup.ms + 1000)
  local found = w.by_name[find(w, at)]
  local is_named = table.concat(w.last.said):find(('but %s by its own time'):format(backup.name), 1, true)
  assert(found == backup or found and (not found.is_timed or is_named), ('--at %s does not take %s'):format(at, backup.name))
end

--- Restores a backup that is left, by its name and by a time.
---@param w model.World
local function check_restore(w)
  local index = w:draw(1, #w.backups)
  local backup, following = w.backups[index], w.backups[index + 1]
  if not promises.is_restorable(w, backup) then return end
  assert(find(w, backup.name) == backup.name, backup.name .. ' is whole, but is not restored')
  w:count 'restored'
  if next(w.offsets) or not backup.is_timed or not following or not following.is_timed or not promises.is_restorable(w, following) then
    return
  end
  check_time(w, backup)
end

--- The cluster must not call a backup good that has been unrestorable for a week.
---@param w model.World
local function check_status(w)
  for _, backup in ipairs(w.backups) do
    local parent = backup.parent
    backup.broken_ms = not promises.is_restorable(w, backup) and (backup.broken_ms or parent and parent.broken_ms or w.now) or nil
  end
  local good = w.last_good
  local backup = good and not good.problem and w.by_name[good.name]
  if backup and backup.broken_ms then
    assert(math.min(w.now, backup.ms + good.alert_after_ms) - backup.broken_ms < 7 * DAY, backup.name .. ' is called good')
  end
end

--- After calm weeks, only what the retention or a hold can want may be left.
---@param w model.World
local function check_end(w)
  local keep = w.keep
  local days = math.max(keep.days or 0, keep.daily or 0, (keep.weekly or 0) * 7, (keep.monthly or 0) * 31)
  for name in pairs(w.files) do assert(not name:find '^lock', name .. ' is left') end
  assert(promises.is_restorable(w, w.backups[#w.backups]), 'the last backup cannot be restored')
  for _, backup in ipairs(w.backups) do
    if backup.is_held_long then return end -- by a clock that was ahead
  end
  for _, backup in ipairs(w.backups) do
    assert(backup.ms > w.now - (2 * days + 150) * DAY, backup.name .. ' never expires')
  end
end

---@param w model.World
local function run_schedule(w)
  local p = back_up(w)
  local is_made = p.code == 3 and table.concat(p.said):find 'is verified' -- only the retention has failed
  if is_made and w.is_append_only and next(w.keep) then p.had_fault = true end
  if p.code == 0 or is_made then w.is_new_cluster = false end
  local last = w.backups[#w.backups]
  if p.code == 1 and not w.awaits_restore and not w.is_new_cluster and last and not promises.is_restorable(w, last)
    and not (w.last_good and w.files[w.last_good.name .. '.sums.0']) then
    w.is_new_cluster, p.had_fault = true, true -- nothing shows that this cluster has made the last backup, so its user must say so
  end
  assert(p.code == 0 or p.had_fault or w.awaits_restore or next(w.offsets) or w.is_disturbed, 'a run fails without a fault')
  w.is_disturbed = p.code ~= 0 and not w.awaits_restore and next(w.offsets) ~= nil -- its lock has a wrong time
  if w.is_append_only or w:chance(0.1) then
    w.now = w.now + w:pick { 1000, 20 * 60000 }
    prune(w)
  end
  for pid = p.pid, w.pids do
    local stalled = w.running[pid]
    if stalled then
      w.now, stalled.is_spared = w.now + w:pick { 1000, 20 * 60000 }, true
      w:pick { prune, back_up }(w)
      process.resume(w, stalled)
    end
  end
  for pid in pairs(w.running) do w.running[pid] = nil end
  w:strip_manifests()
end

---@param w model.World
local function live(w)
  local began = w.now
  w.pending, w.fault_rate = {}, 0.004
  for tick = 1, 365 * DAY / w.interval do
    w.now = began + tick * w.interval + w:draw(0, 600000)
    w.keep = w.now >= w.retention_from and w.retention or {}
    local is_calm = w.now > began + (365 - CALM_DAYS) * DAY
    for i = #w.pending, 1, -1 do
      if w.pending[i].ms <= w.now or is_calm then table.remove(w.pending, i).undo() end
    end
    if is_calm then
      w.fault_rate = 0
    elseif #w.backups > 3 and w:chance(w.interval / DAY / 4) then
      local name = w:pick(ACCIDENTS)
      accidents[name](w)
      w:count(name)
    end
    w.rows = w.rows + (w.awaits_restore and 0 or 10)
    check_status(w)
    if w.now >= (w.stopped_until or 0) then run_schedule(w) end
    check_status(w)
    if w.backups[1] and w:chance(w.interval / DAY / 2) then check_restore(w) end
  end
  check_end(w)
end

--- All clocks are ten days ahead for four backups, which outvote the two that follow.
---@param w model.World
function year.outvote(w)
  w.fault_rate, w.keep, w.released_until = 0, {}, 0
  for i = 1, 9 do
    w.now = w.now + (i == 9 and 20 or 1) * DAY
    for _, machine in pairs(w.machines) do w.offsets[machine] = i >= 3 and i <= 6 and 10 * DAY or nil end
    assert(back_up(w).code == 0, 'a run fails without a fault')
  end
  for _, i in ipairs { 1, 2, 7, 8, 9 } do
    check_time(w, w.backups[i])
    assert(i == 7 or i == 8 or not table.concat(w.last.said):find 'uncertain', 'a certain time is called uncertain')
  end
end

--- Runs the year of a seed. Returns how often each thing has happened, and the first broken promise.
---@param seed integer
---@param compile fun(name: string): function  of year.compiler()
---@param story fun(w: model.World)?  in place of the random year
---@return table<string, integer> counts
---@return string? failure
function year.run(seed, compile, story)
  local w = world.new(seed, compile)
  jit.off() -- each process loads its modules anew, so compiling them costs more than it saves
  local ok, failure = pcall(story or live, w)
  jit.on()
  local said = w.last and w.last.said or {}
  return w.counts, not ok and ('seed %d, %s: %s\nthe last command has said:\n%s')
    :format(seed, process.print_time(w.now), (tostring(failure):gsub('\nstack traceback.*', '')),
      table.concat(said, '\n', math.max(#said - 4, 1))) or nil
end

year.compiler = process.compiler

return year
