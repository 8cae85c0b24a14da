-- What INFO tells about the source of `flotilla redis import`, and the decisions that follow from it. All are pure.

local source = {}

---@class kv.RedisState
---@field identity string changes with a restart, and with the master of a replica
---@field problem? string why a key that it lacks may exist all the same
---@field databases string[] the numbers of those with keys
---@field keys integer in all of them
---@field fields_may_expire boolean
---@field is_replica boolean
---@field is_cluster boolean
---@field slots? string of a node of a cluster
---@field changes? string counts writes, but not expiry. A save resets it
---@field saves string changes with each save
---@field evictions? string
---@field commands integer
---@field calls table<string, string> by command
---@field blocked integer clients
---@field has_libraries boolean of functions
---@field time_ms? number on its clock; since Redis 6.2

---@param info string the text of INFO, with the section commandstats
---@param nodes string? that of CLUSTER NODES
---@return kv.RedisState
function source.parse(info, nodes)
  local fields, calls, databases, keys = {}, {}, {}, 0
  for name, value in info:gmatch '\n([^:\r\n]+):([^\r\n]*)' do
    local number, command = name:match '^db(%d+)$', name:match '^cmdstat_(.*)'
    if number then databases[#databases + 1], keys = number, keys + (tonumber(value:match '^keys=(%d+)' or '') or 0) end
    if command then calls[command] = value:match '^calls=(%d+)' end
    fields[name] = value
  end
  local is_replica, time_us = fields.role == 'slave', tonumber(fields.server_time_usec or '')
  return {
    identity = ('%s %s'):format(fields.run_id or '', is_replica and fields.master_replid or ''),
    problem = (fields.loading == '1' or fields.async_loading == '1') and 'is loading its data'
      or is_replica and fields.master_link_status ~= 'up' and 'is a replica without a link to its master' or nil,
    databases = databases, keys = keys, is_replica = is_replica,
    fields_may_expire = (info:find ',subexpiry=[1-9]' or info:find ',keys_with_volatile_items=[1-9]') ~= nil, -- Redis; Valkey
    is_cluster = fields.cluster_enabled == '1' or fields.redis_mode == 'cluster',
    slots = nodes and nodes:match 'myself[^\n]- connected([^\n]*)',
    changes = fields.rdb_changes_since_last_save, evictions = fields.evicted_keys,
    saves = ('%s %s %s'):format(fields.rdb_last_save_time or '', fields.rdb_saves or '', fields.rdb_bgsave_in_progress or ''),
    commands = tonumber(fields.total_commands_processed or '') or 0, calls = calls,
    blocked = tonumber(fields.blocked_clients or '') or 0, has_libraries = (fields.number_of_libraries or '0') ~= '0',
    time_ms = time_us and math.floor(time_us / 1000),
  }
end

--- Says if the source has come back, from a restart or with another master, without most of its keys.
---@param before kv.RedisState
---@param now kv.RedisState
---@return string? loss
function source.loss(before, now)
  if now.identity == before.identity or now.problem or now.keys >= before.keys / 2 then return nil end
  return ('has restarted or changed its master, and has only %d of its %d keys'):format(now.keys, before.keys)
end

--- Says why the absence of a key in the source is no reason to delete it.
---@param before kv.RedisState
---@param now kv.RedisState
---@param may_be_empty boolean the source was watched while it became empty
---@return string? doubt
function source.doubt(before, now, may_be_empty)
  return now.problem or source.loss(before, now) or now.keys == 0 and not may_be_empty and 'has no keys at all' or nil
end

--- Says what has happened that client tracking does not report.
---@param before kv.RedisState
---@param now kv.RedisState
---@return string? reason to compare all keys
function source.untracked(before, now)
  if now.identity ~= before.identity then return 'the source has restarted or changed its master' end
  if now.commands < before.commands then return 'the statistics of the source were reset, which can hide a SWAPDB' end
  if now.calls.swapdb ~= before.calls.swapdb then return 'the source has run SWAPDB' end
  if now.slots ~= before.slots then return 'the slots of the source have changed' end
end

--- Returns true if the source has taken a write, in any database.
---@param before kv.RedisState
---@param now kv.RedisState
---@param is_write fun(command: string): boolean
---@return boolean
function source.has_changed(before, now, is_write)
  if now.identity ~= before.identity or now.evictions ~= before.evictions then return true end
  if now.changes and now.saves == before.saves then return now.changes ~= before.changes end
  if now.commands < before.commands then return true end
  for command, calls in pairs(now.calls) do
    if calls ~= (before.calls[command] or '0') and is_write(command) then return true end
  end
  return false
end

--- Interprets the reply to EXISTS. A node of a cluster redirects for a slot that it does not own, or is giving away.
---@param reply any
---@return 'present'|'absent'|'elsewhere'|'unknown'
function source.presence(reply)
  if type(reply) ~= 'table' then return reply == '0' and 'absent' or 'present' end
  local kind = (reply.error or ''):match '^%u+'
  return (kind == 'MOVED' or kind == 'ASK') and 'elsewhere' or 'unknown'
end

local PASSING = { LOADING = true, BUSY = true, MASTERDOWN = true, TRYAGAIN = true, CLUSTERDOWN = true }

--- Returns true for an error reply that ends by itself.
---@param refusal string?
---@return boolean
function source.is_passing(refusal) return PASSING[(refusal or ''):match '^%u+' or ''] == true end

return source
