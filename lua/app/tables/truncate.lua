-- flotilla: app/tables/truncate.lua
-- Empties a table, with a job. Each row goes together with its entries, so the indexes stay exact while the app serves.
local procedure_of = require 'flotilla.jobs.procedure'
local record = require 'flotilla.jobs.record'
local rows = require 'flotilla.tables.rows'
local schema = require 'flotilla.tables.schema'

local truncate = {}

---@param name string  of the table
---@return string
function truncate.job_name(name) return 'truncate ' .. name end

--- Starts the job, and returns its name.
---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@param done string?  the procedure that gets (tx, the table's name) at the end
---@return string
function truncate.start(tx, t, done)
  if type(done) == 'string' and done:find '^%.' then error(('the app has no procedures/%s.lua'):format(done), 0) end
  if done ~= nil then procedure_of(done) end
  local name = truncate.job_name(t.name)
  local earlier = record.is_unfinished(tx, name) and assert(record.load(tx, name)).done or nil
  if earlier and done and done ~= earlier then
    error(("the job '%s' will call %s at its end, and cannot call %s too: wait for it, or cancel it"):format(name, earlier, done), 0)
  end
  record.start(tx, name, { prefix = t.prefix, each = '.table_row', done = done or earlier, args = { t.name } }, 0)
  return name
end

--- The same for a command. The revision need not declare the table any more.
---@param tx flotilla.Tx
---@param name string
---@return string?
---@return string? reason
function truncate.by_name(tx, name)
  local t = schema.bare(name)
  if not schema.of_app()[name] and not tx:get(t.state_key) then return nil, 'the app has never had this table: see its tables.lua' end
  require('flotilla.tables.changes').repair(tx, name) -- the calls of an app need not load that module
  return truncate.start(tx, t)
end

---@param tx flotilla.Tx
---@param key string
---@param value string
---@param name string
function truncate.delete_row(tx, key, value, name)
  local t = schema.of_app()[name] or schema.bare(name)
  rows.remove(tx, t, key:sub(#t.prefix + 1), value)
end

return truncate
