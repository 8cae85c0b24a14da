-- What `backup follow` tells the cluster about its repository, for the status and the alerts. The stores
-- keep their changes until this report says that the repository has them.

local cli = require 'cli'
local identity = require 'repository.identity'
local native = require 'repository.native'
local progress = require 'repository.progress'
local receipts = require 'repository.receipts'

---@class repository.Report
---@field progress repository.Progress
---@field id repository.Id
---@field status table         as last read
---@field reach_ms number      the last point in time that can be restored
---@field stamp any            its stamp; nil while the files lead from no backup
---@field keep_after any       the repository lacks the changes above this stamp
---@field gap { from_ms: number, to_ms: number? }?  until the cluster knows that it is closed
---@field unprotected string?  the namespaces that the last backup lacks
---@field knows_twin boolean?  it has warned of another process
---@field twin_stamp any       the last `stamp` of another process, if this is the one of the two that would change its id
local report = {}

local TRIES = 5

--- Returns the record of the repository. Without an id, a cluster has one only if the last report was about this repository.
---@param self repository.Report
---@param status table
---@return table?
local function own_record(self, status)
  local name, without_id = self.progress.fixed.repository, identity.record_in(status, '')
  return without_id and without_id.repository == name and without_id or identity.record_in(status, self.id.id)
end

---@param its_progress repository.Progress
---@param id repository.Id
---@param status table
---@return repository.Report
function report.new(its_progress, id, status)
  local self = setmetatable({ progress = its_progress, id = id, status = status }, { __index = report })
  local own = own_record(self, status) or {}
  self.reach_ms, self.unprotected = own.time_ms or native.describe_process().now_ms, own.unprotected
  its_progress:take_over(status)
  return self
end

--- Notes that nothing after this time can be restored until a backup is made.
---@param from_ms number
function report:open_gap(from_ms)
  self.gap, self.stamp = { from_ms = self:has_open_gap() and math.min(self.gap.from_ms, from_ms) or from_ms }, nil
end

--- A clock that was ahead may have put the beginning of the gap after its end.
---@param backup repository.Backup
function report:close_gap(backup)
  self.gap = { from_ms = math.min(self.gap.from_ms, backup.time_ms), to_ms = backup.time_ms }
end

--- Notes an earlier gap, unless the cluster knows of a later one.
---@param from_ms number
---@param to_ms number
function report:add_closed_gap(from_ms, to_ms)
  local known_ms = self.gap and (self.gap.to_ms or math.huge) or (identity.record_in(self.status, self.id.id) or {}).gap_to_ms or 0
  if math.floor(to_ms) > known_ms then self.gap = { from_ms = from_ms, to_ms = to_ms } end
end

---@return boolean
function report:has_open_gap() return self.gap ~= nil and not self.gap.to_ms end

--- Takes over what other processes have reported. A second one does no harm, so both go on, and the better one counts.
---@param self repository.Report
---@param status table
local function learn(self, status)
  local own = own_record(self, status) or {}
  local is_twin = own.reported_ms == status.reported_ms and status.reported_ms >= self.status.reported_ms
    and status.owner ~= self.progress.last and not self.progress:owns(status)
  if is_twin then
    if not self.knows_twin then cli.warn 'another follower adds to this repository too, so it gets all changes twice' end
    self.knows_twin, self.reach_ms = true, math.max(self.reach_ms, own.time_ms)
    if own.id == self.id.id and u64(own.stamp) ~= u64(0) and self.progress.id < status.owner then self.twin_stamp = u64(own.stamp) end
  end
  if not self.gap and own.gap_to_ms == 0 and own.gap_from_ms > 0 then self:open_gap(own.gap_from_ms) end
  self.status = status
end

---@param self repository.Report
---@return table
local function fields_of_repository(self)
  local own = identity.record_in(self.status, self.id.id) or {}
  local gap = self.gap or { from_ms = own.gap_from_ms, to_ms = own.gap_to_ms }
  return {
    id = self.id.id, keep_after = self.keep_after or own.keep_after, stamp = not self.unprotected and self.stamp or nil,
    unprotected = self.unprotected, gap_from_ms = math.floor(gap.from_ms or 0), gap_to_ms = math.floor(gap.to_ms or 0),
  }
end

--- Sends the report. True: it is durable, and `edit` has last seen the receipts that it replaced.
---@param edit fun(kept: repository.Receipts, status: table)?
---@return boolean
function report:send(edit)
  local function replace(state) return { stamp = self.progress:replace(self.reach_ms, state, fields_of_repository(self)) } end
  for _ = 1, TRIES do
    local status = cli.quietly(progress.read)
    if not (status and status.owner) then return false end
    local kept = receipts.of(status)
    if edit then edit(kept, status) end
    learn(self, status)
    self.progress:take_over(status)
    local is_first = not identity.record_in(status, self.id.id) -- the cluster may have too many
    local answer = is_first and replace(kept:encode()) or cli.quietly(replace, kept:encode())
    if not answer then return false end
    if answer.stamp then
      self.gap = self:has_open_gap() and self.gap or nil
      return true
    end
  end
  return false
end

return report
