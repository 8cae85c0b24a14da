-- The users and the policy of a model cluster, and the promise that no row reaches a standby ahead of them.
--
-- Both are known by their *edition*, the time of their last change in the first cluster. It is the password of the only user, and the
-- text of the only rule. That rule divides the keys of each namespace at BOUND.

local values = require 'backup.values'

local protection = {}

local BOUND, ROWS = 'k3', { users = '!pd|users', policy = '!pd|revision|' }

---@param c backup.Cluster
---@return table[]
local function export_users(c)
  return { c.disk.users and { name = 'anna', rights = { 'admin' }, keys = {}, password_hash = 'at ' .. c.disk.users } }
end

---@param c backup.Cluster
---@return table
local function revision_of(c)
  local files = c.disk.policy and { { name = 'rules/r.lua', text = 'at ' .. c.disk.policy } }
  return { revision = c.disk.revision or 0, params = {}, files = files }
end

--- Adds the verbs to those of server.lua.
---@param server table
function protection.serve(server)
  server['user.list'], server['user.export'] = export_users, export_users
  server['policy.revision'], server['backup.read_policy'] = revision_of, revision_of
  server['policy.export'] = function(c) return revision_of(c).files or {} end
  server['policy.history'] = function(c) return { c.disk.revision and { revision = c.disk.revision, message = c.disk.message } } end

  server['user.import'] = function(c, import)
    local user = values.from_json(import.users)[1]
    if import.check or import.only_revoked then return {} end
    if import.standby_owner ~= c.disk.progress.owner then return nil, 'another process has taken over the standby' end
    c.disk.users = user and tonumber(user.password_hash:sub(4))
    return {}
  end

  server['policy.push'] = function(c, push)
    if push.check_only then return {} end
    if push.base ~= (c.disk.revision or 0) then return nil, 'another revision came first' end
    c.disk.policy, c.disk.revision, c.disk.message = push.files and tonumber(push.files[1].text:sub(4)), push.base + 1, push.message
    return { revision = c.disk.revision }
  end

  server['backup.read_bounds'] = function(c)
    local bounds = {}
    for id in values.pairs(c.disk.policy and c.disk.namespaces or {}) do
      bounds[#bounds + 1], bounds[#bounds + 2] = ('%08x%02x%02x'):format(id, BOUND:byte(1, 2)), ('%08x'):format(id + 1)
    end
    return { bounds = bounds }
  end
end

--- Returns the texts for the head of a backup.
---@param c backup.Cluster
---@return table
function protection.head(c) return { users = values.to_json(export_users(c)), policy = values.to_json(revision_of(c)), scripts = '[]' } end

--- Changes the users or the policy of a first cluster.
---@param c backup.Cluster
function protection.change(c)
  local kind = c.world:pick { 'users', 'policy' }
  c.disk[kind] = c.world.now
  c:add_change(c:tick(), 0, 'row', ROWS[kind])
end

--- Notes the editions under which a value is written.
---@param c backup.Cluster
---@param value string
function protection.note_write(c, value) c.world.editions[value] = { users = c.disk.users, policy = c.disk.policy } end

--- A standby stores a value only when it has the users and the policy of that time, or later ones. A rollback may undo them.
---@param c backup.Cluster
---@param value string?
function protection.check_row(c, value)
  local written = c.world.editions[value]
  for kind in pairs(written and not c.world.has_rolled_back and ROWS or {}) do
    c.world:check((c.disk[kind] or 0) >= (written[kind] or 0), 'a standby has a row before the %s of its time', kind)
  end
end

--- Under a rule, a box of the journal has only rows that the rule treats like its key.
---@param c backup.Cluster
---@param key string
---@param text string
function protection.check_journal(c, key, text)
  local is_beyond = key:sub(5, 4 + #BOUND) == BOUND
  for row_key, value in text:gmatch '%d+ %d+ (%l+%d?) (%d+)\n' do
    local is_ruled = (c.world.editions[value] or {}).policy and not c.world.has_rolled_back
    c.world:check(not is_ruled or key < ' ' and (row_key >= BOUND) == is_beyond, 'the journal has the row %s outside its rule', row_key)
  end
end

return protection
