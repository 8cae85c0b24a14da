-- flotilla: app/tables/changes.lua
-- Builds and removes indexes while the app serves. Each has at most one job, which every change of its stage replaces.
--
--   building   `sweep` deletes the entries that do not count, and then `fill` gives each row its entry
--   removing   `remove` deletes all entries
--
-- A job has the index in its arguments, so it goes on under any revision.
local entries = require 'flotilla.tables.entries'
local jobs = require 'flotilla.jobs'
local keys = require 'flotilla.keys'
local record = require 'flotilla.jobs.record'
local schema = require 'flotilla.tables.schema'
local state = require 'flotilla.tables.state'

local changes = {}

local PROBLEMS_MAX = 5 -- that the state names

---@alias flotilla.IndexTask 'sweep'|'fill'|'remove'

---@param tx flotilla.Tx
---@param prefix string
---@return boolean
local function is_empty(tx, prefix) return tx:scan { prefix = prefix, limit = 1 }[1] == nil end

-- Starts a task, or the next one that has work to do. If none has, the index gets its last stage.
---@param tx flotilla.Tx
---@param stored flotilla.TableState
---@param index flotilla.IndexSchema
---@param task flotilla.IndexTask?
local function start(tx, stored, index, task)
  local known = stored.indexes[index.name]
  if task == 'sweep' and is_empty(tx, index.prefix) then task = 'fill' end
  local prefix = task == 'fill' and index.rows or index.prefix
  if task and not is_empty(tx, prefix) then
    return record.start(tx, state.job_name(index), { prefix = prefix, each = '.index_key', done = '.index_done', args = { index, task } })
  end
  jobs.cancel(tx, state.job_name(index))
  if known.stage == 'removing' then stored.indexes[index.name] = nil else known.stage = known.problems and 'stopped' or 'ready' end
  -- The alert's timer is on the job's key, so the next job replaces it. Without a job, one more run ends the alert at once.
  local key = record.key(state.job_name(index))
  if known.stage == 'stopped' or native.timer(key) then native.schedule(tx, key, 0, '.index_stopped', index.table, index.name) end
end

---@param tx flotilla.Tx
---@param stored flotilla.TableState
---@param table_name string
---@param name string
---@param stage 'building'|'removing'
local function begin(tx, stored, table_name, name, stage)
  local known = stored.indexes[name]
  known.stage, known.problems = stage, nil
  start(tx, stored, schema.index(table_name, name, known), stage == 'building' and 'sweep' or 'remove')
end

---- The procedures of the jobs ----

---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param problem string
local function note_problem(tx, index, problem)
  local stored = state.load(tx, index.table)
  local known = stored.indexes[index.name]
  if not known or #(known.problems or {}) == PROBLEMS_MAX then return end
  known.problems = known.problems or {}
  table.insert(known.problems, problem)
  state.save(tx, index.table, stored)
end

-- Gives a row its entry. The job goes on after a duplicate, so that a check can find all others by their entries.
---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param row_key string
---@param value string
local function fill(tx, index, row_key, value)
  local row, id = entries.decode(value), row_key:sub(#index.rows + 1)
  if not row then return end
  local key, is_exclusive = entries.key(index, row, id)
  if #key > entries.KEY_BYTES_MAX then return note_problem(tx, index, entries.too_long(index, id)) end
  local rival = is_exclusive and entries.rival(tx, index, key, id)
  if rival then return note_problem(tx, index, entries.duplicate(index, key, id, rival)) end
  tx:put(key, id, entries.expiry(tx, row_key))
end

---@param tx flotilla.Tx
---@param key string
---@param value string
---@param index flotilla.IndexSchema
---@param task flotilla.IndexTask
function changes.do_key(tx, key, value, index, task)
  if task == 'fill' then
    fill(tx, index, key, value)
  elseif task == 'remove' or not entries.read_row(tx, index, key, value) then
    tx:delete(key)
  end
end

---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param task flotilla.IndexTask
function changes.end_task(tx, index, task)
  local stored = state.load(tx, index.table)
  if not stored.indexes[index.name] then return end -- a plain write has deleted the state
  start(tx, stored, index, task == 'sweep' and 'fill' or nil)
  state.save(tx, index.table, stored)
end

---- Commands ----

--- Returns the states of all tables that were ever declared, by name.
---@param tx flotilla.Tx
---@return table<string, flotilla.TableState>
function changes.states(tx)
  local states = {}
  for name in pairs(schema.of_app()) do states[name] = state.decode(nil) end
  for _, item in ipairs(tx:scan { prefix = state.PREFIX }) do states[select(2, keys.decode(item.key))] = state.decode(item.value) end
  return states
end

---@param tx flotilla.Tx
---@param name string
---@param stored flotilla.TableState
---@param t flotilla.TableSchema?  nil: the revision lacks it
local function settle_table(tx, name, stored, t)
  local is_declared = {}
  for _, field in ipairs(t and t.names or {}) do stored.fields[field] = true end
  for _, index in ipairs(t and t.indexes or {}) do
    local known = stored.indexes[index.name]
    if not known or known.signature ~= index.signature or known.stage == 'removing' then state.add(tx, stored, index) end
    is_declared[index.name] = true
  end
  for index_name, known in pairs(stored.indexes) do
    if not is_declared[index_name] then
      if known.stage ~= 'removing' then begin(tx, stored, name, index_name, 'removing') end
    elseif known.stage == 'waiting' or known.stage == 'stopped' then
      begin(tx, stored, name, index_name, 'building')
    end
  end
  stored.revision = native.revision()
  state.save(tx, name, stored)
end

--- Makes the states of all tables follow the running revision. The caller vouches that all regions have it.
---@param tx flotilla.Tx
---@param number integer  of the revision that the caller means
---@return true?
---@return string? reason
function changes.settle(tx, number)
  local running, its_number = native.revision()
  if its_number ~= number then return nil, ('revision %d runs here, not %s'):format(its_number, tostring(number)) end
  local schemas = schema.of_app()
  for name, stored in pairs(changes.states(tx)) do
    if state.is_ahead(stored) then return nil, 'a later revision is in force' end
    if stored.revision ~= running then settle_table(tx, name, stored, schemas[name]) end
  end
  return true
end

--- Builds an index again, or tries again to remove it.
---@param tx flotilla.Tx
---@param table_name string
---@param name string
---@return true?
---@return string? reason
function changes.rebuild(tx, table_name, name)
  local stored = state.load(tx, table_name)
  local known = stored.indexes[name]
  if not known or known.stage == 'waiting' then return nil, 'it waits until all regions have the revision' end
  begin(tx, stored, table_name, name, known.stage == 'removing' and 'removing' or 'building')
  state.save(tx, table_name, stored)
  return true
end

return changes
