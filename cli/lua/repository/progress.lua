-- The cluster's record of the last report (runtime/pd/records/archive.h), as `backup follow` replaces it.
--
-- Each record has a new name, and replaces only the one that this process has read or written. So no process loses the receipts
-- of another.

local cli = require 'cli'
local hex = require 'repository.hex'
local native = require 'repository.native'
local options = require 'repository.options'

---@class repository.Progress
---@field fixed table      the fields that every record has
---@field id string        begins the names of its records
---@field last string      the name of the record that the next one replaces
---@field problem string?  as last printed
local progress = {}

---@param count integer
---@return string
local function random_hex(count) return hex.encode(native.random_key():sub(1, count)) end

---@param given repository.Given
---@param repository string
---@return repository.Progress
function progress.new(given, repository)
  local fixed = { repository = repository, alert_after_ms = options.duration(given, 'alert-after', '5m') }
  return setmetatable({ fixed = fixed, id = random_hex(4), last = '' }, { __index = progress })
end

--- Returns the present record, with the status of the backups.
---@return table
function progress.read() return cli.call 'backup.read_last_good' end

--- Lets the next record replace this one.
---@param status table
function progress:take_over(status) self.last = status.owner end

--- Replaces the record, and returns a stamp from before; nil: it is not the one that this process has last seen.
---@param time_ms number
---@param state string
---@param more table?  other fields
---@return any stamp
function progress:replace(time_ms, state, more)
  local owner = self.id .. random_hex(4)
  local record = { time_ms = math.floor(time_ms), problem = self.problem, state = state, owner = owner, replaces = self.last }
  for name, value in pairs(self.fixed) do record[name] = value end
  for name, value in pairs(more or {}) do record[name] = value end
  local result = cli.call('backup.record_changes', record)
  if not result.is_owner then return nil end
  self.last = owner
  return u64(result.stamp)
end

--- Returns true if this process has written the record.
---@param status table
---@return boolean
function progress:owns(status) return status.owner:sub(1, #self.id) == self.id end

--- Sets the problem of the next records, and prints it if it is new.
---@param problem string?
function progress:note(problem)
  if problem ~= self.problem then cli.warn('%s', problem or 'it goes on') end
  self.problem = problem
end

return progress
