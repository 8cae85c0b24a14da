-- The data of a standby: for each namespace of the first cluster one that is being restored, and their settings.
--
--   default                        its rows go straight into "default"
--   orders, with the id 7          restoring-orders-1a2b3c4d: the digits come from the id and from the generation
--   the settings (settings.lua)    keys of the namespace "flotilla-standby", so a promotion needs no repository
--
-- Each load of a backup is a new *generation*. A process that was taken over may go on at any line, and must do no harm. So a
-- setting is written only together with a check of the key "owner", and a namespace is dropped only if it was listed before a `fence`.

local cli = require 'cli'
local client = require 'client'
local hex = require 'repository.hex'
local native = require 'repository.native'
local receipts = require 'repository.receipts'
local settings = require 'repository.settings'

---@class repository.Replica
---@field generation string
---@field client string  the id of its exactly-once writes
---@field number any     the sequence number of the last one
---@field fence fun(): any  ends the command if it was taken over, and else returns the present stamp
---@field owner string     the value of that key
---@field settings repository.Settings
---@field created table<string, string>  the ids of the namespaces that may have got rows, by their digits
---@field targets repository.Target[]?  nil: not known since the settings have changed
local replica = {}

local HOME, DEFAULT_ID = 'flotilla-standby', 1
local NAME_BYTES = 45 -- of the final name in a temporary one, as in any restore: placement rules know them by it

---@class repository.Target: repository.Namespace
---@field target integer     the id of its namespace in the standby
---@field temporary string   and the name
---@field history_s number?  of that

---@class repository.StandbyOrder  what native.write_standby() does, with one of the last four
---@field namespaces repository.Target[]
---@field client string
---@field number any       the sequence numbers follow it
---@field streams table[]? writes a backup
---@field keys string[]?   deletes these raw keys of the only namespace
---@field removed string?  deletes the keys of these rows of a backup
---@field changes string?  writes the last one of each key, from above the stamp `from` up to `to`

-- ---- Beginning and ending ----

local function check_empty()
  local default = client.open 'default'
  local used = (client.check(default:scan { limit = 1 })[1] or client.check(default:cas_scan { limit = 1 })[1]) and 'default'
  for _, ns in ipairs(cli.call 'namespace.list') do
    used = used or ns.id ~= DEFAULT_ID and ns.name ~= HOME and ns.name
  end
  if used then
    cli.fail(cli.NO, 'a standby must be an empty cluster, but this one has %s "%s": check --endpoint',
      used == 'default' and 'keys in' or 'the namespace', used)
  end
end

--- Makes an empty cluster a standby. Another process may do that meanwhile, and even promote it.
---@param status table  of progress.read()
function replica.begin(status)
  check_empty()
  if receipts.are_in(status.state) then -- the cluster would take them for the state of a promotion
    cli.call('backup.record_changes', { time_ms = 0, owner = 'standby', replaces = status.owner })
  end
  local home = cli.find_namespace(HOME) or cli.call('namespace.create', { name = HOME, mode = 'txn' }).id
  check_empty()
  cli.call('backup.set_standby', { is_standby = true, home = home })
end

--- Lets the cluster serve. The drop returns when every store has heard of both.
---@param use_users fun(users: string)?  gets the saved users of the first cluster. If it fails, they are kept
function replica.finish(use_users)
  cli.call('backup.set_standby', { is_standby = false })
  local home = cli.find_namespace(HOME)
  if not home then return end
  if use_users then use_users(client.check(client.open(HOME):get 'users') or '') end
  cli.call('namespace.drop', { name = HOME, id = home })
end

--- Returns true for the name of a setting that the standby keeps. The policy is restored before it begins.
---@param name string
---@return boolean
local function is_kept(name) return name == 'users' or name:find ':' ~= nil end

function replica:claim()
  client.check(client.open(HOME):put('owner', self.owner))
  self.fence()
end

---@param state { generation: string, client: string }
---@param fence fun(): any
---@param before repository.Replica?  the one that this process has written so far
---@return repository.Replica
function replica.open(state, fence, before)
  local self = setmetatable({
    generation = state.generation, client = state.client, number = before and before.number or u64(0), fence = fence,
    owner = native.random_key(), settings = {}, created = {},
  }, { __index = replica })
  self:claim()
  for _, row in ipairs(client.check(client.open(HOME):scan {})) do
    if is_kept(row.key) then self.settings[row.key] = row.value end
    if row.key:find '^created ' then self.created[row.key:sub(-8)] = row.value end
  end
  return self
end

-- ---- Settings and namespaces ----

---@param key string
---@param text string?  nil: deletes it
function replica:put(key, text)
  local function write(tx)
    if tx:get 'owner' ~= self.owner then return false end
    if text then tx:put(key, text) else tx:delete(key) end
    return true
  end
  while not client.check(client.open(HOME):transaction(write)) do self:claim() end
end

--- Replaces the settings.
---@param all repository.Settings
function replica:set(all)
  for _, names in ipairs { all, self.settings } do
    for name in pairs(names) do
      if is_kept(name) and all[name] ~= self.settings[name] then
        self:put(name, all[name])
        self.settings[name], self.targets = all[name], nil
      end
    end
  end
end

---@param ns repository.Namespace
---@return string
function replica:digits_of(ns) return hex.encode(native.hash(self.generation .. ' ' .. ns.id):sub(1, 4)) end

--- Returns the namespaces of the standby that are being restored, by their digits.
---@return table<string, table>
local function restoring()
  local found = {}
  for _, ns in ipairs(cli.call 'namespace.list') do
    if ns.restoring then found[ns.name:sub(-8)] = ns end
  end
  return found
end

---@param ns repository.Namespace
---@param digits string
---@return table
local function create(ns, digits)
  local name = ('restoring-%s-%s'):format(ns.name:sub(1, NAME_BYTES), digits)
  local arguments = { name = name, mode = ns.mode, restoring = true, replicas = ns.replicas > 0 and ns.replicas or nil }
  arguments[ns.mode == 'eventual' and 'merge' or 'shard'] = ns['function']
  return cli.call('namespace.create', arguments)
end

---@param digits string
---@param id string?
function replica:note_created(digits, id)
  self:put('created ' .. digits, id)
  self.created[digits] = id
end

--- Returns the name of a namespace that somebody else has dropped in the standby.
---@return string?
function replica:missing()
  local exists = {}
  for _, own in ipairs(cli.call 'namespace.list') do exists[tostring(own.id)] = true end
  for _, ns in ipairs(self.targets or settings.namespaces(self.settings)) do
    local id = self.created[self:digits_of(ns)]
    if id and not exists[id] then return ns.name end
  end
end

--- Drops, creates and changes namespaces until they are as the settings say. In that order, because their number is limited.
---@return repository.Target[]
function replica:match()
  if self.targets then return self.targets end
  local found, targets, wanted, replicas = restoring(), settings.namespaces(self.settings), {}, {}
  ---@cast targets repository.Target[]
  for _, ns in ipairs(targets) do wanted[self:digits_of(ns)] = true end
  self.fence()
  for digits in pairs(self.created) do
    if not wanted[digits] then self:note_created(digits, nil) end
  end
  for digits, own in pairs(found) do
    if not wanted[digits] then cli.call('namespace.drop', { name = own.name, id = own.id }) end
  end
  for _, ns in ipairs(cli.call('backup.read_last_good').namespaces) do replicas[ns.id] = ns.replicas end
  for _, ns in ipairs(targets) do
    local digits = self:digits_of(ns)
    local own = ns.id == DEFAULT_ID and { id = DEFAULT_ID, name = 'default' } or found[digits] or create(ns, digits)
    if not self.created[digits] then self:note_created(digits, tostring(own.id)) end
    if (replicas[own.id] or ns.replicas) ~= ns.replicas then cli.call('namespace.alter', { name = own.name, replicas = ns.replicas }) end
    ns.target, ns.app = own.id, nil
  end
  self.targets = targets
  return targets
end

-- ---- Rows ----

--- Writes rows. Their numbers follow the clock, so that they are above those of an earlier process.
---@param stamp any
---@param order table  the last fields of a repository.StandbyOrder
function replica:write(stamp, order)
  order.namespaces, order.client = order.namespaces or self:match(), self.client
  self.number = u64(stamp) > self.number and u64(stamp) or self.number
  order.number = self.number
  self.number = u64(native.write_standby(order))
end

--- Returns a key of each region of "default".
---@return string[]
local function keys_of_default()
  local keys, after = { '\0' }, nil
  repeat
    local page = cli.call('region.list', { after = after })
    for _, region in ipairs(page) do keys[#keys + 1] = region.start_key:match '^1:(.+)' end
    after = page[1] and page[#page].end_key:find '^[01]:' and page[#page].start_key
  until not after
  return keys
end

--- Deletes all rows of "default", which cannot be dropped. Only a backup of the standby shows them, with the tombstones.
--- Before that each region gets a write, after which it refuses those of an earlier process.
function replica:clear_default()
  local default = { { id = DEFAULT_ID, target = DEFAULT_ID, name = 'default', mode = 'strong' } }
  repeat
    local keys = keys_of_default()
    self:write(self.fence(), { namespaces = default, keys = keys })
  until table.concat(keys_of_default(), '\0') == table.concat(keys, '\0')
  local begun = native.request('BackupBegin', { saves_apps = true })
  for _, part in ipairs(begun.parts) do
    for region = 0, part.regions - 1 do
      local request = { id = begun.id, store = part.store, region = region }
      repeat
        local page = native.request('BackupRead', request)
        if page.rows ~= '' then self:write(self.fence(), { namespaces = default, removed = page.rows }) end
        request.after = page.next
      until page.next == ''
    end
  end
  native.try('request', 'BackupEnd', { id = begun.id })
end

-- ---- Promotion ----

---@param ns repository.Namespace
---@param own table  as namespace.list shows it
local function prepare(ns, own)
  local history_s = ns.mode:find '^[tr]' and tonumber(ns.mode:match '%+(%d+)$' or '0')
  if history_s and history_s ~= (own.history_s or 0) then
    cli.call('namespace.alter', { name = own.name, history = history_s > 0 and history_s .. 's' or '0' })
  end
  if ns.still_ms then
    cli.call('app.import_pause', { namespace = own.name, still_ms = ns.still_ms })
    cli.warn('"%s" is paused, until `flotilla app resume -n %s`', ns.name, ns.name)
  end
  if ns.app ~= '' then cli.call('app.import', { namespace = own.name, files = cli.json(ns.app).files }) end
end

--- Gives the namespaces their apps, and all at once their names. It may be repeated.
---@return integer count
function replica:give_names()
  local found, renames = restoring(), {}
  for _, ns in ipairs(settings.namespaces(self.settings)) do
    local own = found[self:digits_of(ns)]
    if own and (ns.is_restoring or tostring(own.id) ~= self.created[self:digits_of(ns)]) then
      cli.warn('"%s" is left out: its restore had not ended', ns.name)
      cli.call('namespace.drop', { name = own.name, id = own.id })
    elseif own then
      prepare(ns, own)
      if ns.name == HOME then cli.warn('"%s" gets the name "%s"', HOME, HOME .. '-' .. ns.id) end
      renames[#renames + 1] = { id = own.id, name = ns.name == HOME and HOME .. '-' .. ns.id or ns.name, restoring = own.name }
    end
  end
  if renames[1] then native.request('RestoreEnd', { namespaces = renames }) end
  return #cli.call 'namespace.list' - 1 -- without HOME
end

return replica
