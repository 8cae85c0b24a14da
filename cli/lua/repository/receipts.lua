-- The proof that a cluster still has the changes that were saved. Before `backup follow` reads a span, it leaves a *receipt* for
-- it in the cluster. Data directories that are put back lose the receipt together with the rows.
--
-- The receipts are the `state` of the progress record (progress.lua), which the processes of all repositories share:
--
--   receipts REPORTED_MS START=TO/RECOVERIES/ID,FROM-TO ...     for each chain its first and last stamp, the latest receipt first
--
-- With the id of the repository, they also tell a second process which chain the first has begun.
--
-- After a rollback, a process that has lost nothing may give a higher receipt than those that are undone. So a chain also has its last
-- *jumps*, FROM-TO: there a process has gone on after a restart. A span that ends inside a jump is of an undone history.
--
-- Release 0.6 leaves no receipts, and erases them. The time of its last report stands in for them.
--
-- `backup run` leaves a receipt too, if its repository has a record. With or without one, it then writes the
-- empty file NAME.receipt-MARK-STAMP, checks that a store has kept running since the backup began, and writes the manifest. So after a
-- rollback either that check fails, or `backup follow` finds the file.

local identity = require 'repository.identity'
local stamps = require 'repository.stamps'

---@alias repository.Jump { from: string, to: string }  all stamps here are as stamps.text() prints them

---@class repository.Receipts
---@field reported_ms number  0: release 0.6 has not reported
---@field chains { start: string, to: string, recoveries: number, id: string, jumps: repository.Jump[] }[]
local receipts = {}

receipts.NONE = 'none' -- in a manifest: no record has this id, so only the receipt of a span can prove the backup

local STATE_BYTES_MAX = 2047
local JUMPS_MAX = 3 -- of a chain; so the chains of all repositories fit
local SKEW_MS = 500 -- between the clocks of two stores

---@param state string
---@return boolean
function receipts.are_in(state) return state:find '^receipts ' ~= nil end

---@param status table  of progress.read()
---@return repository.Receipts
function receipts.of(status)
  local is_released = status.state == '' and status.owner ~= ''
  local self = { reported_ms = is_released and status.reported_ms or tonumber(status.state:match '^receipts (%d+)' or '0'), chains = {} }
  for start, to, recoveries, id, rest in status.state:gmatch ' (%d+)=(%d+)/(%d+)/(%x*)(%S*)' do
    local jumps = {}
    for from, its_to in rest:gmatch ',(%d+)%-(%d+)' do table.insert(jumps, { from = from, to = its_to }) end
    table.insert(self.chains, { start = start, to = to, recoveries = tonumber(recoveries), id = id, jumps = jumps })
  end
  return setmetatable(self, { __index = receipts })
end

---@return string
function receipts:encode()
  local state = ('receipts %.0f'):format(self.reported_ms)
  for _, its in ipairs(self.chains) do
    local word = (' %s=%s/%d/%s'):format(its.start, its.to, its.recoveries, its.id)
    for _, jump in ipairs(its.jumps) do word = ('%s,%s-%s'):format(word, jump.from, jump.to) end
    if #state + #word > STATE_BYTES_MAX then break end
    state = state .. word
  end
  return state
end

---@param chain repository.Chain
---@return integer? index
function receipts:find(chain)
  for i, its in ipairs(self.chains) do
    if its.start == stamps.text(chain.start) then return i end
  end
end

--- Returns true if the cluster has the changes of a chain up to the end of a span. Release 0.6 reports after an upload, and may
--- have been stopped in between, so its last file is believed.
---@param chain repository.Chain
---@param span { to: any, from_ms: number }
---@return boolean
function receipts:cover(chain, span)
  local index = self:find(chain)
  if index then return self.chains[index].to >= stamps.text(span.to) end
  return self.reported_ms + SKEW_MS >= span.from_ms
end

---@param jumps repository.Jump[]
---@param stamp string
---@return repository.Jump?
local function jump_over(jumps, stamp)
  for _, jump in ipairs(jumps) do
    if jump.from < stamp and stamp < jump.to then return jump end
  end
end

---@param chain repository.Chain
---@param stamp any
---@param id string  of its repository
---@param is_jump boolean?  the stores may have restarted since the chain's last receipt
function receipts:add(chain, stamp, id, is_jump)
  local index, to = self:find(chain), stamps.text(stamp)
  local its = index and table.remove(self.chains, index) or { start = stamps.text(chain.start), to = to, jumps = {} }
  local jump = jump_over(its.jumps, to)
  if jump then jump.from = to end
  if is_jump and to > its.to then table.insert(its.jumps, 1, { from = its.to, to = to }) end
  its.jumps[JUMPS_MAX + 1] = nil
  its.to, its.recoveries, its.id = its.to > to and its.to or to, chain.recoveries, id
  table.insert(self.chains, 1, its)
end

--- If a span ends inside a jump, takes back the receipts from there on, so that every process ends the chain. Returns true then.
---@param chain repository.Chain
---@param span { to: any }
---@return boolean
function receipts:withdraw_if_undone(chain, span)
  local its = self.chains[self:find(chain) or 0]
  local jump = its and jump_over(its.jumps, stamps.text(span.to))
  if jump then its.to = its.to < jump.from and its.to or jump.from end
  return jump ~= nil
end

--- Returns the start of the last chain that was begun for a repository, or 0.
---@param id string
---@return any stamp
---@return number? recoveries
function receipts:last_begun(id)
  local last = { start = '0' }
  for _, its in ipairs(self.chains) do last = its.id == id and its.start > last.start and its or last end
  return u64(last.start), last.recoveries
end

--- Returns the name of the file which announces a backup.
---@param backup { name: string, stamp: any }
---@param mark string  the first of the cluster
---@return string
function receipts.file_of(backup, mark) return ('%s.receipt-%s-%s'):format(backup.name, mark, stamps.text(u64(backup.stamp))) end

--- Returns the highest stamp of a cluster's backups that have such a file, but no manifest yet.
---@param files repository.Files
---@param mark string
---@return any?
function receipts.announced(files, mark)
  local highest
  for file in pairs(files) do
    local name, its_mark, digits = file:match '^([^.]*)%.receipt%-(%x+)%-(%d+)$'
    local is_pending = its_mark == mark and stamps.is_text(digits) and not files[name .. '.manifest']
    if is_pending and digits > (highest or '') then highest = digits end
  end
  return highest and u64(highest)
end

--- Returns whether the cluster has the receipt of a backup. nil: there was none, or the record has none at all. Then an operator has
--- erased it, or a rollback has undone the first receipt.
---@param backup { stamp: any, receipt: string? }
---@param status table  of progress.read()
---@return boolean?
function receipts.cover_backup(backup, status)
  local record = backup.receipt and identity.record_in(status, backup.receipt)
  if not record or u64(record.backup_stamp) == u64(0) then return nil end
  return u64(record.backup_stamp) >= u64(backup.stamp)
end

return receipts
