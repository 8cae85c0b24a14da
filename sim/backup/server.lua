-- What a model cluster answers: admin verbs, and the requests of proto/backuppb.proto. Each function returns its answer, or nil and
-- the text of a refusal. The rules are those of the C file that its section names.

local protection = require 'backup.protection'
local values = require 'backup.values'

---@type table<string, fun(c: backup.Cluster, arguments: table): any, string?>
local server = {}

local u64 = values.u64
local ROW_BYTES, SNAPSHOT_MS = 30, 120000

function server.status(c) return { cluster_id = '0011', cluster_version = c.version } end

-- ---- runtime/node/commands/cluster_backup.c ----

server['backup.read_last_good'] = function(c)
  local disk, progress = c.disk, c.disk.progress
  local status = values.copy(disk.last_good)
  status.time = status.time_ms and values.print_time(status.time_ms)
  status.is_standby, status.marks, status.now_ms, status.namespaces = disk.is_standby, { c.mark }, c.world.now, {}
  status.owner, status.state, status.reported_ms = progress.owner, progress.state, progress.reported_ms
  status.can_register, status.repositories, status.event_classes = true, {}, ''
  status.writes_stopped = disk.stop and values.print_time(values.ms_of(disk.stop))
  for _, record in values.pairs(disk.repositories) do table.insert(status.repositories, record) end
  if progress.time_ms ~= 0 and progress.id == '' then table.insert(status.repositories, progress) end
  for id in values.pairs(disk.namespaces) do table.insert(status.namespaces, { id = id, replicas = 0 }) end
  return status
end

server['backup.record_last_good'] = function(c, record)
  c.disk.last_good = record
  return {}
end

---@param c backup.Cluster
---@param record table
---@param of_standby boolean
local function record_progress(c, record, of_standby)
  local owner = c.disk.progress.owner
  if of_standby ~= (c.disk.is_standby or false) then return nil, of_standby and 'this cluster is no standby' or 'this is a standby' end
  record.owner, record.state, record.id, record.reported_ms = record.owner or '', record.state or '', record.id or '', c.world.now
  record.keep_after, record.stamp, record.time = u64(record.keep_after or 0), u64(record.stamp or 0), values.print_time(record.time_ms)
  record.gap_from_ms, record.gap_to_ms = record.gap_from_ms or 0, record.gap_to_ms or 0
  record.backup_stamp = (c.disk.repositories[record.id] or {}).backup_stamp or u64(0)
  c.world:check(#record.state < 2048, 'the state of a record is too long: %s', record.state)
  local is_owner = record.owner == '' or record.owner == owner or (record.replaces or '') == owner
  if is_owner then
    c.disk.progress = record
    if record.id ~= '' then c.disk.repositories[record.id] = record elseif record.time_ms == 0 then c.disk.repositories = {} end
    c:drop_changes()
  end
  return { is_owner = is_owner, stamp = c:tick() }
end

server['backup.record_changes'] = function(c, record) return record_progress(c, record, false) end
server['backup.record_standby'] = function(c, record) return record_progress(c, record, true) end

server['backup.record_receipt'] = function(c, receipt)
  local record = c.disk.repositories[receipt.id]
  if receipt.id and not record then return nil, 'the cluster knows no such repository' end
  local stamp, is_recorded = u64(receipt.stamp), false
  if not record and c.count(c.disk.repositories) < c.followed then c:note_loss(values.ms_of(stamp)) end -- nothing can prove this backup
  for _, store in ipairs(c.stores) do is_recorded = is_recorded or not store.is_down and store.started_ms < values.ms_of(stamp) end
  if is_recorded and record and stamp > record.backup_stamp then record.backup_stamp = stamp end
  return { is_recorded = is_recorded }
end

server['backup.set_standby'] = function(c, arguments)
  local disk = c.disk
  if arguments.is_standby and not disk.is_standby and (not disk.namespaces[arguments.home] or disk.progress.state ~= '') then
    return nil, 'this cluster was promoted, and cannot become a standby again'
  end
  disk.is_standby = arguments.is_standby or nil
  return {}
end

-- ---- lua/lib/verbs/standby.lua and switchover.lua ----

server['backup.change_standby'] = function(c, change)
  if not c.disk.is_standby or c.disk.progress.owner ~= change.owner then return { is_owner = false } end
  local result, refusal = server[change.command](c, change.arguments)
  return result and { is_owner = true, result = result }, refusal
end

server['backup.stop_writes'] = function(c)
  c.disk.stop = c.disk.stop or c:tick()
  return { stop = c.disk.stop }
end

function server.help(_, given) return given.verb and { arguments = { { name = 'stop' } } } or { { verb = 'backup.resume_writes' } } end

server['backup.resume_writes'] = function(c, arguments)
  if c.disk.stop and u64(c.disk.stop) ~= u64(arguments.stop) then return nil, 'writes were stopped again meanwhile' end
  c.disk.stop = nil
  return { was_stopped = true }
end

server['backup.read_barrier'] = function(c)
  local round = { stop = c.disk.stop or 0, stores = {}, missing = {} }
  for id, store in ipairs(c.stores) do
    table.insert(store.is_down and round.missing or round.stores,
      { id = id, store = id, why = 'it is down', stop = store.stop or 0, pending = #store.pending, stamp = c:tick() })
  end
  return round
end

-- ---- Namespaces, stores and settings ----

server['namespace.list'] = function(c)
  local list = {}
  for id, ns in values.pairs(c.disk.namespaces) do
    list[#list + 1] = { id = id, name = ns.name, mode = ns.mode, restoring = ns.restoring }
  end
  return list
end

server['namespace.create'] = function(c, arguments)
  if c:find(arguments.name) then return nil, 'the namespace exists' end
  if c.disk.is_standby and not arguments.restoring then return nil, 'this cluster is a standby' end
  return { id = c:create(arguments.name, arguments.mode, arguments.restoring).id }
end

server['namespace.drop'] = function(c, arguments)
  local ns = c:find(arguments.name)
  if not ns or ns.id ~= (arguments.id or ns.id) then return nil, 'there is no such namespace' end
  c:note_namespace(ns, 'dropped')
  return {}
end

--- All namespaces have the default options, so a standby asks for others only if one was dropped under it.
server['namespace.alter'] = function(c, arguments)
  assert(not c:find(arguments.name), 'the model has no options')
  return nil, 'there is no such namespace'
end

--- Each namespace is one region.
server['region.list'] = function(c)
  local list = {}
  for id, ns in values.pairs(c.disk.namespaces) do
    if list[1] then list[#list].end_key = id .. ':' end
    list[#list + 1] = { start_key = id .. ':', end_key = '', stores = { 1 }, bytes = c.count(ns.rows) * ROW_BYTES }
  end
  return list
end

server['store.list'] = function(c)
  if c.next_room and not c.disk.progress.state:find '"journal"' then c.room, c.next_room = c.next_room, nil end
  local available_bytes = (c.room - c:row_count()) * ROW_BYTES
  return { { id = 1, held = 1, last_heartbeat_ms = 0, capacity_bytes = 100 * ROW_BYTES, available_bytes = available_bytes } }
end

server['config.show'] = function() return { storage = { disk_reserve_percent = 0 } } end
protection.serve(server)

-- ---- runtime/node/backup ----

function server.ChangesPlan(c, request) return c:plan(request) end
function server.ChangesRead(c, part) return c:read(part) end

function server.BackupBegin(c)
  table.insert(c.snapshots, { namespaces = values.copy(c.disk.namespaces), read_ms = c.world.now, starts = c.starts })
  return { id = #c.snapshots, parts = { { store = 1, regions = 1 } } }
end

function server.BackupRead(c, request)
  local snapshot = c.snapshots[request.id]
  if c.world.now > snapshot.read_ms + SNAPSHOT_MS or c.starts ~= snapshot.starts then return nil, 'the backup has ended' end
  snapshot.read_ms = c.world.now
  local lines, ns = {}, snapshot.namespaces[request.namespace_id]
  for key, value in values.pairs(ns and ns.rows or {}) do lines[#lines + 1] = ('0 %d %s %s\n'):format(ns.id, key, value) end
  return { rows = table.concat(lines), next = '' }
end

function server.BackupEnd() return {} end

function server.RestoreEnd(c, request)
  for _, rename in ipairs(request.namespaces) do
    local ns = c.disk.namespaces[rename.id]
    if not ns or (c:find(rename.name) or ns) ~= ns then return nil, 'the namespace is gone, or its name is taken' end
  end
  for _, rename in ipairs(request.namespaces) do
    local ns = c.disk.namespaces[rename.id]
    ns.name, ns.restoring = rename.name, nil
    c:note_namespace(ns, 'changed')
  end
  return {}
end

--- A batch of rows for one region of a standby. The region refuses numbers below those that it has seen.
function server.RestoreRows(c, batch)
  local ns = c.disk.namespaces[batch.id]
  if not (ns and c.disk.is_standby and (ns.restoring or ns.id == c.DEFAULT_ID)) then return nil, 'the namespace is not of a standby' end
  if ns.number and batch.after < ns.number then return nil, 'a row was refused: SESSION_EXPIRED' end
  local state = values.from_json(c.disk.progress.state)
  c.world:check(not state.granted_by or batch.after + #batch.rows <= u64(state.token), 'rows have numbers that no commit has granted')
  local count = c:row_count()
  for _, row in ipairs(batch.rows) do
    count = count + (row.value and not ns.rows[row.key] and 1 or 0)
    if row.value and count > c.room then return nil, 'DISK_FULL' end
  end
  ns.number = batch.after + #batch.rows
  for _, row in ipairs(batch.rows) do
    protection.check_row(c, row.value)
    ns.rows[row.key] = row.value
  end
  return {}
end

return server
