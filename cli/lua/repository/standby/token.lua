-- The fencing token of a standby. A process that was taken over may resume at any line, and the cluster must refuse it.
--
-- The state of the standby is in the cluster's progress record (runtime/pd/records/archive.h). A *commit* replaces that record if
-- nobody else has, and grants a token: a number above all earlier ones. Every write carries the token:
--
--   rows                           their sequence numbers follow it, and a region refuses those below the last that it has seen
--   settings and the journal       a transaction compares it with the highest one so far (home.lua)
--   commands for namespaces        a node runs them only while its record is the present one (lua/lib/verbs/standby.lua)

local cli = require 'cli'
local hex = require 'repository.hex'
local native = require 'repository.native'
local options = require 'repository.options'
local place = require 'repository.place'
local progress = require 'repository.progress'
local receipts = require 'repository.receipts'

---@class repository.Position  how far a generation has got. Stamps are decimal texts
---@field backup string?      the name of the one that was loaded
---@field stamp string?       of that backup
---@field marks string[]?     of its cluster
---@field recoveries number?  of that, as the files since say
---@field undone string?      the latest such chain of that backup
---@field done string?        it has all changes up to here
---@field done_ms number?
---@field begun string?       and no later ones than this
---@field public protected string?  the same as `done`, unless release 0.7 has made the last step, and has passed over the policy
---@field next_ms number?     as in the last file
---@field changed string?     the first stamp of the last file that had rows

---@class repository.StandbyState: repository.Position  earlier releases read it too, and copy unknown fields without a look
---@field phase 'loading'|'following'|'promoting'
---@field client string       the id of its exactly-once writes
---@field generation string
---@field replaced string?    says that another cluster has the repository, for a promotion without that
---@field users string?       the cluster has had the users of the first one (users.lua)
---@field journal repository.JournalEntry?
---@field token string?       the last sequence number that was granted
---@field granted_by string?  the name of the record, if its writer uses no later numbers than that

---@class repository.Token
---@field state repository.StandbyState  as last committed
---@field number any        the token
---@field used any          the last sequence number that was used
---@field stamp any         the cluster's clock at the last commit
---@field id string         begins the names of the records of this process
---@field name string       of the present record
---@field repository string
---@field alert_after_ms number
---@field problem string?   for `backup status`
---@field is_urgent boolean?  the problem needs an operator, so it raises the alert at once
local token = { TAKEN_OVER = { code = cli.OK } }

local CLOCK_MS = 1000 -- then the clock is above the sequence numbers of a writer that had no limit

---@param bytes integer
---@return string
function token.random_hex(bytes) return hex.encode(native.random_key():sub(1, bytes)) end

--- Returns what a journal entry is valid for. If release 0.6 has gone on without the entry, this has changed.
---@param state repository.StandbyState
---@return string
function token.basis_of(state) return ('%s %s %s %s'):format(state.phase, state.generation, tostring(state.done), tostring(state.begun)) end

---@param status table  of progress.read()
---@return repository.StandbyState?
function token.state_of(status)
  if status.state == '' or receipts.are_in(status.state) then return nil end
  local state = cli.json(status.state)
  for _, name in ipairs { 'client', 'generation', 'granted_by' } do
    state[name] = state[name] and tostring(state[name]) -- cli.json() takes many digits for a u64
  end
  local entry = state.journal
  if entry and (entry.basis or entry.grouped_basis) ~= token.basis_of(state) then state.journal = nil end
  return state
end

--- Returns why a standby cannot be promoted without its repository; nil: it can.
---@param state repository.StandbyState
---@return string?
function token.obstacle_of(state)
  local entry = state.journal
  if state.phase == 'loading' then return not entry and 'it has not loaded a backup yet' or nil end
  return u64(assert(entry and entry.to or state.done)) < u64(state.begun) and 'it has only a part of its last changes' or nil
end

--- Sets fields of a table, and returns it.
---@generic T: table
---@param fields T
---@param changed table?  false removes a field
---@return T
function token.merge(fields, changed)
  for name, value in pairs(changed or {}) do fields[name] = value or nil end
  return fields
end

---@param given repository.Given
---@return repository.Token
function token.new(given)
  return setmetatable({
    id = token.random_hex(4), stamp = u64(0), repository = place.open(given.repository).name,
    alert_after_ms = options.duration(given, 'alert-after', '5m'),
  }, { __index = token })
end

--- Like commit(), but returns false if the record is no longer the one that this process has last seen.
---@param changed table?
---@param rows number?
---@return boolean
function token:try_commit(changed, rows)
  local state, name = token.merge(token.merge({}, self.state), changed), self.id .. token.random_hex(4)
  local number = (self.stamp > self.used and self.stamp or self.used) + 1
  state.token, state.granted_by = tostring(number + (rows ~= math.huge and rows or 0)), rows ~= math.huge and name or nil
  local obstacle = token.obstacle_of(state)
  local result = cli.call('backup.record_standby', {
    owner = name, replaces = self.name, state = native.to_json(state), repository = self.repository,
    time_ms = math.floor(state.done_ms),
    alert_after_ms = (state.replaced or self.is_urgent) and 1 or self.alert_after_ms,
    problem = self.problem or obstacle and obstacle .. ', so it cannot be promoted', not_promotable = obstacle,
  })
  if not result.is_owner then return false end
  token.merge(self.state, changed)
  self.name, self.number, self.used, self.stamp = name, number, number, u64(result.stamp)
  return true
end

--- Saves the state with these fields changed, and gets the next token. After a failure, only take() may follow.
---@param changed table?  false removes a field
---@param rows number?    how many this token may write; math.huge: a backup, whose numbers grow more slowly than the clock
function token:commit(changed, rows)
  if not self:try_commit(changed, rows) then error(token.TAKEN_OVER) end
end

--- Returns true if this process has written the record.
---@param status table  of progress.read()
---@return boolean
function token:owns(status) return status.owner:sub(1, #self.id) == self.id end

--- Makes this process the one that writes the standby. A later call only reads the state again, and outdates the late requests of
--- this process; it never takes the standby back from another one.
---@param promotes boolean
function token:take(promotes)
  local was_unlimited -- the last writer was loading a backup, or is of release 0.6
  repeat
    local status = progress.read()
    if self.number and not self:owns(status) then error(token.TAKEN_OVER) end
    local state = token.state_of(status)
    if state and state.phase == 'promoting' and not promotes then
      cli.fail(cli.NO, 'the promotion of this standby has begun: finish it with --promote')
    end
    was_unlimited = state ~= nil and state.granted_by ~= status.owner
    self.state = state or { phase = 'loading', generation = '', client = ('%.0f'):format(1 + tonumber(token.random_hex(6), 16)) }
    self.state.done_ms = self.state.done_ms or native.describe_process().now_ms
    self.name, self.used = status.owner, u64(self.state.token or 0)
  until self:try_commit(nil, was_unlimited and math.huge or 0)
  if was_unlimited then
    cli.sleep(CLOCK_MS)
    self:commit(nil, math.huge) -- reads the clock
  end
  self:commit()
end

--- Sets the problem that `backup status` shows, and prints it if it is new.
---@param problem string?
---@param is_urgent boolean?
function token:note(problem, is_urgent)
  if problem == self.problem then return end
  cli.warn('%s', problem or 'it goes on')
  self.problem, self.is_urgent = problem, is_urgent
  self:commit()
end

--- Creates, changes or drops a namespace.
---@param command string
---@param arguments table
---@return table
function token:call(command, arguments)
  local answer = cli.call('backup.change_standby', { owner = self.name, command = command, arguments = arguments })
  if not answer.is_owner then error(token.TAKEN_OVER) end
  return answer.result
end

---@class repository.StandbyOrder  what native.write_standby() does, with one of the last five
---@field namespaces repository.Target[]
---@field client string?
---@field number any       the sequence numbers follow it
---@field streams table[]? writes a backup
---@field rows string?     writes these rows of a backup
---@field keys string[]?   deletes these raw keys of the only namespace
---@field removed string?  deletes the keys of these rows of a backup
---@field changes string?  writes the last one of each key, from above the stamp `from` up to `to`

--- Writes no more rows than the last commit has granted.
---@param order repository.StandbyOrder
function token:write(order)
  order.client, order.number = self.state.client, self.used
  self.used = u64(native.write_standby(order))
end

return token
