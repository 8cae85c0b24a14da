-- The C halves of the commands, which handle rows: backups, restores, and the writes of a standby (cli/backup, cli/repository/changes.c).

local protection = require 'backup.protection'
local server = require 'backup.server'
local values = require 'backup.values'

local rows = {}

local u64, LINE = values.u64, '((%d+) (%d+) (%S+) ([^\n]*)\n)'

---@alias backup.Rows table<integer, table<string, string|false>>  by namespace and key; false: deleted

--- Adds the last change of each key above `from`, up to `to`.
---@param latest backup.Rows
---@param changes string
---@param from any
---@param to any
---@return backup.Rows
function rows.add_changes(latest, changes, from, to)
  for _, stamp, id, key, value in changes:gmatch(LINE) do
    if not from or u64(stamp) > u64(from) and u64(stamp) <= u64(to) then
      latest[id + 0] = latest[id + 0] or {}
      latest[id + 0][key] = value ~= '-' and value
    end
  end
  return latest
end

--- Returns the content of a backup. All are full ones.
---@param p backup.Process
---@param streams table[]
---@return { head: table, rows: backup.Rows }
function rows.read_backup(p, streams)
  local text, problem = p.mechanisms.read_stream(streams[#streams])
  if problem then p:fail(3, problem) end
  local backup, by_id = values.from_json(text), {}
  for _, ns in ipairs(backup.head.namespaces) do by_id[ns.id], ns.rows = ns.rows, nil end
  return { head = backup.head, rows = by_id }
end

---@param p backup.Process
---@return table<string, function>
function rows.mechanisms(p)
  local m, c = {}, p.cluster

  function m.check_rows(streams) rows.read_backup(p, streams) end
  function m.read_head(streams) return rows.read_backup(p, streams).head end

  function m.create(_, order)
    local lacks = {}
    local head = p:ask('BackupBegin', function()
      local head = protection.head(c)
      head.stamp, head.namespaces = c:tick(), {}
      for id, ns in values.pairs(c.disk.namespaces) do
        head.namespaces[#head.namespaces + 1] = not ns.restoring
          and { id = id, name = ns.name, mode = ns.mode, ['function'] = '', app = '', replicas = 0, rows = values.copy(ns.rows) } or nil
        lacks[#lacks + 1] = ns.restoring and id or nil
      end
      if lacks[1] then table.insert(c.lacks, { from_ms = p:now(), to_ms = p:now() }) end
      return head
    end)
    local made = { id = head.stamp, stamp = head.stamp, ms = values.ms_of(head.stamp), created_ms = p:now(), rows = 1, live_rows = 1 }
    p:sleep(p.world:span(100, 20000))
    local data, problem = p.mechanisms.write_stream(order.stream, values.to_json { head = head })
    made.data, made.row_sums, made.lacks = data, 'sums', lacks
    return made, problem
  end

  function m.divide_changes(changes)
    local lines, settings = {}, {}
    for line, stamp, id, key, value in changes:gmatch(LINE) do
      local setting = id == '0' and { stamp = u64(stamp), [key] = key == 'row' and value or values.from_json(value) }
      table.insert(setting and settings or lines, setting or line)
    end
    return { rows = table.concat(lines), settings = settings }
  end

  function m.group_changes(changes, starts)
    local groups = {}
    for i = 1, #starts do groups[i] = '' end
    for line, _, id, key in changes:gmatch(LINE) do
      local encoded, at = string.char(0, 0, math.floor(id / 256), id % 256) .. key, 0
      while starts[at + 1] and starts[at + 1] <= encoded do at = at + 1 end
      groups[at] = at > 0 and groups[at] .. line or nil
    end
    return groups
  end

  function m.last_client_write(changes)
    local last = u64(0)
    for _, stamp in changes:gmatch(LINE) do last = u64(stamp) > last and u64(stamp) or last end
    return last
  end

  --- Returns the rows that an order of write_standby() means.
  local function rows_of(order)
    if order.streams then
      local backup = rows.read_backup(p, order.streams)
      if not p.is_probe then c.on_load(values.ms_of(backup.head.stamp), p.name == 'promote') end
      return backup.rows
    end
    if order.changes or order.rows then return rows.add_changes({}, order.changes or order.rows, order.from, order.to) end
    local deleted = rows.add_changes({ {} }, order.removed or '')[1]
    for key in pairs(deleted) do deleted[key] = false end
    for _, key in ipairs(order.keys or {}) do deleted[key] = false end
    return { deleted }
  end

  function m.write_standby(order)
    local all, number = rows_of(order), u64(order.number)
    for _, ns in ipairs(order.namespaces) do
      local left = {}
      for key, value in values.pairs(all[ns.id] or {}) do left[#left + 1] = { key = key, value = value or nil } end
      while left[1] do
        if p.is_interrupted then p:fail(130, 'interrupted') end
        local batch = { id = ns.target, after = number, rows = { table.remove(left), table.remove(left), (table.remove(left)) } }
        number = number + #batch.rows
        p:ask('RestoreRows', function() return server.RestoreRows(c, batch) end, 3)
      end
    end
    return number
  end

  return m
end

return rows
