-- The data of a standby: for each namespace of the first cluster one that is being restored, and their settings.
--
--   default                        its rows go straight into "default"
--   orders, with the id 7          restoring-orders-1a2b3c4d: the digits come from the id and from the generation
--   the settings (settings.lua)    keys of the namespace "flotilla-standby", so a promotion needs no repository
--
-- Each load of a backup is a new *generation*.

local cli = require 'cli'
local client = require 'client'
local hex = require 'repository.hex'
local native = require 'repository.native'
local settings = require 'repository.settings'

---@class repository.Replica
---@field generation string
---@field client string  the id of its exactly-once writes
---@field number any     the sequence number of the last one
---@field settings repository.Settings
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

--- Makes an empty cluster a standby.
function replica.begin()
  local default, has_home = client.open 'default', false
  local used = (client.check(default:scan { limit = 1 })[1] or client.check(default:cas_scan { limit = 1 })[1]) and 'default'
  for _, ns in ipairs(cli.call 'namespace.list') do
    has_home = has_home or ns.name == HOME
    used = used or ns.id ~= DEFAULT_ID and ns.name ~= HOME and ns.name
  end
  if used then
    cli.fail(cli.NO, 'a standby must be an empty cluster, but this one has %s "%s": check --endpoint',
      used == 'default' and 'keys in' or 'the namespace', used)
  end
  if not has_home then cli.call('namespace.create', { name = HOME }) end
  cli.call('backup.set_standby', { is_standby = true })
end

--- Lets the cluster serve. The drop returns when every store has heard of both.
function replica.finish()
  cli.call('backup.set_standby', { is_standby = false })
  local home = cli.find_namespace(HOME)
  if home then cli.call('namespace.drop', { name = HOME, id = home }) end
end

---@param generation string
---@param client_id string
---@param before repository.Replica?  the one that this process has written so far
---@return repository.Replica
function replica.open(generation, client_id, before)
  local all = {}
  for _, row in ipairs(client.check(client.open(HOME):scan {})) do all[row.key] = row.value end
  return setmetatable({ generation = generation, client = client_id, number = before and before.number or u64(0), settings = all },
    { __index = replica })
end

-- ---- Settings and namespaces ----

--- Replaces the settings. Those of the whole cluster are left out: `restore --users` and `--policy` read them.
---@param all repository.Settings
function replica:set(all)
  local function home() return client.open(HOME) end
  for name, text in pairs(all) do
    if name:find ':' and text ~= self.settings[name] then
      client.check(home():put(name, text))
      self.settings[name], self.targets = text, nil
    end
  end
  for name in pairs(self.settings) do
    if not all[name] then
      client.check(home():delete(name))
      self.settings[name], self.targets = nil, nil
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

--- Creates, changes and drops namespaces until they are as the settings say.
---@return repository.Target[]
function replica:match()
  if self.targets then return self.targets end
  local found, targets, replicas = restoring(), settings.namespaces(self.settings), {}
  for _, ns in ipairs(cli.call('backup.read_last_good').namespaces) do replicas[ns.id] = ns.replicas end
  ---@cast targets repository.Target[]
  for _, ns in ipairs(targets) do
    local digits = self:digits_of(ns)
    local own = ns.id == DEFAULT_ID and { id = DEFAULT_ID, name = 'default' } or found[digits] or create(ns, digits)
    if (replicas[own.id] or ns.replicas) ~= ns.replicas then cli.call('namespace.alter', { name = own.name, replicas = ns.replicas }) end
    ns.target, ns.app, found[digits] = own.id, nil, nil
  end
  for _, other in pairs(found) do cli.call('namespace.drop', { name = other.name, id = other.id }) end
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
---@param next_number fun(): any
function replica:clear_default(next_number)
  local default = { { id = DEFAULT_ID, target = DEFAULT_ID, name = 'default', mode = 'strong' } }
  repeat
    local keys = keys_of_default()
    self:write(next_number(), { namespaces = default, keys = keys })
  until table.concat(keys_of_default(), '\0') == table.concat(keys, '\0')
  local begun = native.request('BackupBegin', { saves_apps = true })
  for _, part in ipairs(begun.parts) do
    for region = 0, part.regions - 1 do
      local request = { id = begun.id, store = part.store, region = region }
      repeat
        local page = native.request('BackupRead', request)
        if page.rows ~= '' then self:write(next_number(), { namespaces = default, removed = page.rows }) end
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
  local found, renames, count = restoring(), {}, 0
  for _, ns in ipairs(settings.namespaces(self.settings)) do
    local own = found[self:digits_of(ns)]
    if own and ns.is_restoring then
      cli.warn('"%s" is left out: its restore in the first cluster had not ended', ns.name)
      cli.call('namespace.drop', { name = own.name, id = own.id })
    elseif own then
      prepare(ns, own)
      renames[#renames + 1] = { id = own.id, name = ns.name, restoring = own.name }
    end
    count = count + (ns.is_restoring and 0 or 1)
  end
  if renames[1] then native.request('RestoreEnd', { namespaces = renames }) end
  return count
end

return replica
