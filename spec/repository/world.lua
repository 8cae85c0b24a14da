-- A cluster, its repository and the clocks around them, in virtual time. The seed chooses the setup and every fault.
-- The world checks each deletion and each mark as it happens.

local process = dofile 'spec/repository/process.lua'
local promises = dofile 'spec/repository/promises.lua'
local storage = dofile 'spec/repository/storage.lua'

---@class model.World
---@field now number                         the true time
---@field files table<string, model.File>
---@field backups model.Backup[]             whose manifests were written, and not deleted by the program
---@field keep table<string, integer>        days, daily, weekly, monthly
---@field fault_rate number                  of requests
---@field [any] any
local world = {}

local DAY = 86400000
local KEY = ('ab'):rep(32)
local RETENTIONS = {
  { days = 14 }, { daily = 7 }, { days = 3, weekly = 4 }, { daily = 5, weekly = 3, monthly = 4 }, { days = 9, monthly = 2 },
}
-- Which machine has the clock of each part.
local MACHINES = {
  { node = 'a', runner = 'b', storage = 'c', pruner = 'd' },
  { node = 'a', runner = 'a', storage = 'c', pruner = 'd' },
  { node = 'a', runner = 'b', storage = 'b', pruner = 'b' },
  { node = 'a', runner = 'a', storage = 'a', pruner = 'a' },
}
local FATES = { 'refused', 'refused', 'lost', 'silent', 'hung', 'killed', 'stalled' }

---@param least integer
---@param most integer
---@return integer
function world:draw(least, most)
  self.state = self.state * 48271 % 2147483647
  return least + self.state % (most - least + 1)
end

---@param probability number
---@return boolean
function world:chance(probability) return self:draw(0, 999999) < probability * 1e6 end

---@generic T
---@param list T[]
---@return T
function world:pick(list) return list[self:draw(1, math.max(#list, 1))] end

---@param seed integer
---@param compile fun(name: string): function
---@return model.World
function world.new(seed, compile)
  local self = setmetatable({
    state = seed * 7919 + 104729, compile = compile, now = 1767571200000, files = {}, backups = {}, by_name = {}, running = {}, pids = 0,
    offsets = {}, times = {}, signed = {}, counts = {}, fault_rate = 0, founding = 0,
    local_files = { ['backup.key'] = ('recipient %s\nsigning %s\nchecksums %s\n'):format(KEY, KEY, KEY) },
  }, { __index = world })
  self.local_files['restore.key'] = ('private %s\n'):format(KEY)
  for _ = 1, 10 do self:draw(0, 1) end
  self.keep, self.retention, self.machines = {}, RETENTIONS[seed % #RETENTIONS + 1], self:pick(MACHINES)
  self.retention_from = self.now + self:pick { 0, 40 * DAY }
  self.is_s3, self.is_append_only = self:chance(0.6), self:chance(0.4)
  self.full_every, self.full_bytes = self:pick { '2d', '7d', '7d', '40d' }, self:pick { 1e5, 3e9, 9e9 }
  self.interval = self:pick { DAY / 4, DAY / 2, DAY, DAY }
  self.released_until = self.now + self:pick { 0, 20 * DAY }
  self.repository = self.is_s3 and 's3://vault/shop' or '/backups'
  self.signed['flotilla_repository=1 name=repository'] = true
  local text = '\n73 flotilla_repository=1 name=repository\n'
  self.files['repository.manifest'] = { text = text, bytes = #text, ms = self.now }
  self:found(1000)
  return self
end

---@param what string
function world:count(what) self.counts[what] = (self.counts[what] or 0) + 1 end

--- Founds the cluster, always with the same id.
---@param rows integer
function world:found(rows)
  self.founding = self.founding + 1
  self.rows, self.stamp_ms, self.last_good = rows, 0, nil
  self.marks = { 'c' .. self.founding, 'a' .. self.founding, 'b' .. self.founding }
end

---@param part string  a key of MACHINES
---@return number
function world:clock(part) return self.now + (self.offsets[self.machines[part]] or 0) end

--- Lets a request take its time, and returns how it fails (storage.lua); nil: it does not. The process may stop here.
---@param p model.Process
---@param is_small any  it is one of many in a call
---@return string?
function world:fate(p, is_small)
  self.now = self.now + (is_small and 1 or 100)
  if p.is_spared or not self:chance(self.fault_rate / (is_small and 10 or 1)) then return nil end
  local fate = self:pick(FATES)
  p.had_fault = true
  self:count(fate)
  if fate == 'hung' then self.now = self.now + 90000 end
  if fate ~= 'killed' and fate ~= 'stalled' then return fate end
  coroutine.yield(fate)
end

--- Before the upgrade, a manifest has only the fields of release 0.5.
function world:strip_manifests()
  for _, file in pairs(self.now < self.released_until and self.files or {}) do
    local words = not file.bad and (file.text or ''):match '^\n%x+ (.-) live_rows='
    if words then
      self.signed[words], file.text, file.line = true, ('\n73 %s\n'):format(words), nil
      file.bytes = #file.text
    end
  end
end

--- Answers a verb. Returns nil and an exit code if that fails.
---@param p model.Process
---@param verb string
---@param arguments table?
---@return table?, integer?
function world:call(p, verb, arguments)
  local good = self.last_good or {}
  if self:fate(p) then return nil, 4 end
  if verb == 'status' then return { cluster_id = '0011', cluster_version = 7 } end
  if verb == 'backup.read_last_good' then
    return {
      name = good.name, repository = good.repository, problem = good.problem, alert_after_ms = good.alert_after_ms,
      time = good.time_ms and process.print_time(good.time_ms), marks = self.marks, now_ms = self:clock 'node',
    }
  end
  assert(verb == 'backup.record_last_good' and arguments)
  assert(arguments.problem or promises.was_read_since(self.by_name[arguments.name], self.now - 7 * DAY),
    arguments.name .. ' is called good, but a part that it needs was not read for a week')
  self.last_good = arguments
  return {}
end

--- The mechanism `create`.
---@param p model.Process
---@param order table
---@param write_stream function
---@return table?, string?
function world:create(p, order, write_stream)
  local right = 0
  for _, part in ipairs { 'node', 'runner', 'storage' } do right = right + (self:clock(part) == self.now and 1 or 0) end
  local backup = {
    name = order.stream.path:match '([^/]*)%.data$', ms = self.now, founding = self.founding, rows = self.rows,
    parent = order.since and assert(self.by_name[order.since.id]), is_timed = right >= 2, reads = {},
  }
  assert(not backup.parent or backup.parent.founding == self.founding, 'a backup builds on one of another cluster')
  self.stamp_ms = math.max(self.stamp_ms, self:clock 'node')
  local bytes = math.floor(self.full_bytes * (order.since and 0.002 or 1)) + self:draw(1, 1000)
  local made = {
    id = backup.name, stamp = 1, ms = self.stamp_ms, created_ms = self:clock(p.machine), rows = self.rows, live_rows = self.rows,
    is_incremental = order.since ~= nil, row_sums = 'sums',
  }
  backup.files, self.by_name[backup.name] = storage.files_of(order.stream, bytes), backup
  local problem
  made.data, problem = write_stream(order.stream, tostring(bytes))
  return made, problem
end

---@param name string
---@param p model.Process
function world:on_written(name, p)
  local stem, kind = name:match '^([^.]*)%.?(.*)'
  local backup, last = self.by_name[stem], self.backups[#self.backups]
  if kind == 'damaged' then
    local is_changed = false
    for _, file in ipairs(backup.files) do is_changed = is_changed or self.files[file.name] and self.files[file.name].bad end
    assert(is_changed, stem .. ' is marked as damaged, but no byte of it has changed')
    self:count 'marked'
  elseif kind:find '^held' then
    backup.is_held_long = backup.is_held_long or next(self.offsets) ~= nil
  elseif kind == 'manifest' and not backup.is_made then
    backup.is_made = true
    self:count(backup.parent and 'incremental' or 'full')
    if last and last.name > backup.name then -- its run has stalled, and has lost the lock
      table.insert(self.backups, #self.backups, backup)
      return
    end
    assert(not last or last.founding == backup.founding or p.is_new_cluster, 'a cluster that was founded again has made a backup')
    if last and (last.founding ~= backup.founding or backup.rows < last.rows / 2) then
      last.held_until = backup.ms + (30 + (self.retention.days or 0)) * DAY - 60000
      self:count 'held'
    end
    self.backups[#self.backups + 1] = backup
  end
end

---@param name string
function world:on_deleted(name)
  local backup = self.by_name[name:match '^(.*)%.manifest$' or name:match '^(.*)%.data%.']
  local index
  for i, its in ipairs(self.backups) do index = its == backup and i or index end
  if not index then return end
  local why = promises.kept(self)[backup]
  assert(not why, ('%s is deleted, although %s'):format(name, why))
  local has_better = false
  for i = index + 1, #self.backups do
    local later = self.backups[i]
    has_better = has_better or promises.is_restorable(self, later) and promises.was_read_since(later, self.now - DAY / 12)
  end
  assert(has_better, name .. ' is deleted, although no later backup was seen to be whole')
  assert(not (name:find 'manifest$' and self.files[name].is_archived), name .. ' is deleted, although it could not be read')
  table.remove(self.backups, index)
  self:count 'deleted'
end

return world
