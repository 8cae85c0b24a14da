-- The namespace "flotilla-standby", which has all that a promotion needs besides the rows.
--
--   users, namespace:7, ...    the settings (settings.lua)
--   created 1a2b3c4d           the id of the namespace whose name ends so, from before its first row (replica.lua)
--   ~journal 0, ~journal 1     the parts of the last journal entry (journal.lua)
--   owner                      the highest token that has written here (token.lua)

local cli = require 'cli'
local client = require 'client'
local receipts = require 'repository.receipts'
local token = require 'repository.standby.token'

---@class repository.Home
---@field token repository.Token
---@field settings repository.Settings  as they are stored
local home = { NAME = 'flotilla-standby' }

local JOURNAL, PART_BYTES = '~journal ', 2 ^ 19

-- ---- Beginning and ending ----

local function check_empty()
  local default = client.open 'default'
  local used = (client.check(default:scan { limit = 1 })[1] or client.check(default:cas_scan { limit = 1 })[1]) and 'default'
  for _, ns in ipairs(cli.call 'namespace.list') do
    used = used or ns.name ~= 'default' and ns.name ~= home.NAME and ns.name
  end
  if used then
    cli.fail(cli.NO, 'a standby must be an empty cluster, but this one has %s "%s": check --endpoint',
      used == 'default' and 'keys in' or 'the namespace', used)
  end
end

--- Makes an empty cluster a standby. Another process may do that meanwhile, and even promote it.
---@param status table  of progress.read()
function home.begin(status)
  check_empty()
  if status.writes_stopped then
    cli.fail(cli.NO, 'the writes of this cluster are stopped: make the standby of new data directories, or check --endpoint')
  end
  if receipts.are_in(status.state) then -- the cluster would take them for the state of a promotion
    cli.call('backup.record_changes', { time_ms = 0, owner = 'standby', replaces = status.owner })
  end
  local id = cli.find_namespace(home.NAME) or cli.call('namespace.create', { name = home.NAME, mode = 'txn' }).id
  check_empty()
  cli.call('backup.set_standby', { is_standby = true, home = id })
end

--- Lets the cluster serve. The drop returns when every store has heard of both.
---@param use_users fun(users: string)?  gets the saved users of the first cluster. If it fails, they are kept
function home.finish(use_users)
  cli.call('backup.set_standby', { is_standby = false })
  local id = cli.find_namespace(home.NAME)
  if not id then return end
  if use_users then use_users(client.check(client.open(home.NAME):get 'users') or '') end
  cli.call('namespace.drop', { name = home.NAME, id = id })
end

-- ---- Settings ----

--- Returns true for the name of a setting that the standby keeps. The policy is restored before it begins.
---@param name string
---@return boolean
local function is_kept(name) return name == 'users' or name:find ':' ~= nil or name:find '^created ' ~= nil end

---@param key string?   nil: writes only the token
---@param text string?  nil: deletes the key
function home:put(key, text)
  local is_owner = client.check(client.open(home.NAME):transaction(function(tx)
    local highest = (tx:get 'owner' or ''):match '^%d+$' -- release 0.6 writes random bytes
    if highest and u64(highest) > self.token.number then return false end
    tx:put('owner', tostring(self.token.number))
    if text then tx:put(key, text) elseif key then tx:delete(key) end
    return true
  end))
  if not is_owner then error(token.TAKEN_OVER) end
end

--- Reads the settings. That needs no write, which a full disk would refuse, unless release 0.6 must be shut out first.
---@param its repository.Token
---@return repository.Home
function home.open(its)
  local self, db = setmetatable({ token = its, settings = {} }, { __index = home }), client.open(home.NAME)
  if not (client.check(db:get 'owner') or ''):find '^%d+$' then self:put() end
  for _, row in ipairs(client.check(db:scan { to = JOURNAL })) do
    if is_kept(row.key) then self.settings[row.key] = row.value end
  end
  return self
end

--- Replaces the settings.
---@param all repository.Settings
function home:save(all)
  for _, names in ipairs { all, self.settings } do
    for name in pairs(names) do
      if is_kept(name) and all[name] ~= self.settings[name] then
        self:put(name, all[name])
        self.settings[name] = all[name]
      end
    end
  end
end

-- ---- The journal ----

---@param text string
---@return integer parts
function home:write_journal(text)
  local parts = math.ceil(#text / PART_BYTES)
  for i = 0, parts - 1 do self:put(JOURNAL .. i, text:sub(i * PART_BYTES + 1, (i + 1) * PART_BYTES)) end
  return parts
end

---@param parts integer
---@return string
function home.read_journal(parts)
  local db, texts = client.open(home.NAME), {}
  for i = 0, parts - 1 do texts[i + 1] = client.check(db:get(JOURNAL .. i)) or '' end
  return table.concat(texts)
end

return home
