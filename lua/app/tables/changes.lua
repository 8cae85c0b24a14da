-- flotilla: app/tables/changes.lua
-- Builds and removes indexes while the app serves. Each has at most one job, which every change of its stage replaces.
--
--   building   `sweep` deletes the entries that do not count, and then `fill` gives each row its entry
--              `tidy` is a sweep after that, for the entries of a replaced index with the same name
--   ready      a rebuild sweeps and fills too, while the index serves
--   removing   `remove` deletes all entries
--
-- A job has the index in its arguments, so it goes on under any revision.
local copy = require 'flotilla.tables.copy'
local entries = require 'flotilla.tables.entries'
local jobs = require 'flotilla.jobs'
local keys = require 'flotilla.keys'
local record = require 'flotilla.jobs.record'
local replaced = require 'flotilla.tables.replaced'
local schema = require 'flotilla.tables.schema'
local state = require 'flotilla.tables.state'

local changes = {}

local PROBLEMS_MAX = 5 -- that the state names. They have no values, which a hard rule may keep from its stores
local END_BYTES_MAX = 1000 -- of the key at which a build ends. It is among the arguments of a job, which are limited

---@alias flotilla.IndexTask 'sweep'|'fill'|'tidy'|'remove'

---@param tx flotilla.Tx
---@param prefix string
---@return boolean
local function is_empty(tx, prefix) return tx:scan { prefix = prefix, limit = 1 }[1] == nil end

-- Starts a task, or the next one that has work to do. If none has, the index gets its last stage.
---@param tx flotilla.Tx
---@param stored flotilla.TableState
---@param index flotilla.IndexSchema
---@param task flotilla.IndexTask?
---@param rows_end string?  writers have given the rows from this key on their entries
local function start(tx, stored, index, task, rows_end)
  local known, beside, name = stored.indexes[index.name], replaced.beside(stored.replaced, index), state.job_name(index)
  local key = record.key(name)
  local count_key = key .. '\0'
  if task == 'sweep' and (beside or is_empty(tx, index.prefix)) then task = 'fill' end
  local job = { prefix = index.prefix, each = '.index_key', done = '.index_done', args = { index, task, beside or false, rows_end } }
  if task == 'fill' then job.prefix, job.to = index.rows, rows_end end
  tx:cancel(count_key)
  if task and not is_empty(tx, job.prefix) then
    if task == 'fill' then native.schedule(tx, count_key, 0, '.index_count', count_key, name, job.prefix, job.to, 0) end
    return record.start(tx, name, job, (task == 'sweep' or task == 'tidy') and 0 or nil)
  end
  jobs.cancel(tx, name)
  if known.stage == 'removing' then stored.indexes[index.name] = nil else known.stage = known.problems and 'stopped' or 'ready' end
  -- The alert's timer is on the job's key, so the next job replaces it. Without a job, one more run ends the alert at once.
  if known.stage == 'stopped' or native.timer(key) then native.schedule(tx, key, 0, '.index_stopped', index.table, index.name) end
end

-- Begins to build an index, or to remove one that is `removing`. One that is ready stays so.
---@param tx flotilla.Tx
---@param stored flotilla.TableState
---@param table_name string
---@param name string
local function begin(tx, stored, table_name, name)
  local known = stored.indexes[name]
  local index = schema.index(table_name, name, known)
  known.problems, known.is_whole = nil, state.is_whole(known) or nil
  if known.stage == 'removing' then return start(tx, stored, index, 'remove') end
  known.stage = known.is_whole and known.stage ~= 'building' and 'ready' or 'building'
  local last = tx:scan { prefix = index.rows, reverse = true, limit = 1 }[1]
  start(tx, stored, index, 'sweep', last and #last.key < END_BYTES_MAX and native.key_after(last.key) or nil)
end

-- Divides indexes into those with a successor that is not whole yet, and the others.
---@param stored flotilla.TableState
---@param all flotilla.IndexSchema[]
---@return flotilla.IndexSchema[] needed
---@return flotilla.IndexSchema[] needless
local function divide(stored, all)
  local partial, is_partial, needed, needless = {}, {}, {}, {}
  for _, known in pairs(all[1] and stored.indexes or {}) do
    if known.stage ~= 'removing' and not state.is_whole(known) then partial[#partial + 1], is_partial[known.signature] = known, true end
  end
  local function is_needed(old)
    for i = 1, #partial do
      if replaced.is_successor(partial[i], old) then return true end
    end
    return false
  end
  for _, old in ipairs(all) do table.insert((is_partial[old.signature] or is_needed(old)) and needed or needless, old) end
  return needed, needless
end

-- Has the entries of an index deleted that is no longer among the replaced ones.
---@param tx flotilla.Tx
---@param stored flotilla.TableState
---@param old flotilla.IndexSchema
local function retire(tx, stored, old)
  local known = stored.indexes[old.name] or { fields = old.fields, unique = old.unique, signature = old.signature, stage = 'removing' }
  local index = schema.index(old.table, old.name, known)
  stored.indexes[old.name] = known
  if known.stage == 'ready' and not jobs.get(tx, state.job_name(index)) then
    known.stage, known.is_whole = 'building', true
    start(tx, stored, index, 'tidy')
  elseif known.stage ~= 'waiting' then
    begin(tx, stored, old.table, old.name)
  end
end

-- Ends each change of a state: retires the replaced indexes that nobody needs, and saves it.
---@param tx flotilla.Tx
---@param name string
---@param stored flotilla.TableState
local function conclude(tx, name, stored)
  for index_name, known in pairs(stored.is_recovered and stored.indexes or {}) do
    if known.stage ~= 'waiting' then begin(tx, stored, name, index_name) end
  end
  local needed, needless = divide(stored, stored.replaced or {})
  stored.replaced, stored.is_recovered = needed[1] and needed, nil
  for _, old in ipairs(needless) do retire(tx, stored, old) end
  state.save(tx, name, stored)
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
---@param beside flotilla.IndexSchema[]?
local function fill(tx, index, row_key, value, beside)
  local row, id = entries.decode(value), row_key:sub(#index.rows + 1)
  if not row then return end
  local key, is_exclusive = entries.key(index, row, id)
  if #key > entries.KEY_BYTES_MAX then return note_problem(tx, index, entries.too_long(index, id)) end
  local rival = is_exclusive and entries.rival(tx, index, key, id)
  if rival then return note_problem(tx, index, entries.duplicate(index, id, rival)) end
  if beside then replaced.make_room(tx, beside, key, id) end
  native.put(tx, key, id, entries.expiry(tx, row_key))
end

---@param tx flotilla.Tx
---@param key string
---@param value string
---@param index flotilla.IndexSchema
---@param task flotilla.IndexTask
---@param beside flotilla.IndexSchema[]?  the replaced indexes with its name
function changes.do_key(tx, key, value, index, task, beside)
  if task == 'fill' then
    fill(tx, index, key, value, beside)
  elseif (task == 'remove' or not entries.read_row(tx, index, key, value)) and not replaced.needs(tx, beside, key, value) then
    native.delete(tx, key)
  end
end

---@param tx flotilla.Tx
---@param index flotilla.IndexSchema
---@param task flotilla.IndexTask
---@param _ any
---@param rows_end string?
function changes.end_task(tx, index, task, _, rows_end)
  local stored = state.load(tx, index.table)
  if not stored.indexes[index.name] then return end -- a plain write has deleted the state
  if not stored.is_recovered then start(tx, stored, index, task == 'sweep' and 'fill' or nil, rows_end) end
  conclude(tx, index.table, stored)
end

---- Commands ----

--- Returns the states of all tables that were ever declared, by name.
---@param tx flotilla.Tx
---@return table<string, flotilla.TableState>
function changes.states(tx)
  local states = {}
  for _, item in ipairs(tx:scan { prefix = state.PREFIX }) do
    local name = select(2, keys.decode(item.key)) --[[@as string]]
    states[name] = state.decode(name, item.value)
  end
  for name in pairs(schema.of_app()) do states[name] = states[name] or state.decode(name, nil) end
  return states
end

---@param tx flotilla.Tx
---@param name string
---@param stored flotilla.TableState
---@param t flotilla.TableSchema?  nil: the revision lacks it
local function settle_table(tx, name, stored, t)
  local declared, lacked, changed = {}, {}, {}
  for _, field in ipairs(t and t.names or {}) do stored.fields[field] = true end
  for _, index in ipairs(t and t.indexes or {}) do declared[index.name] = index end
  for index_name, known in pairs(stored.indexes) do
    if known.stage ~= 'removing' and known.signature ~= (declared[index_name] or {}).signature then
      lacked[#lacked + 1] = state.is_whole(known) and schema.index(name, index_name, known) or nil
      known.stage, changed[index_name] = 'removing', true
    elseif known.stage == 'building' or known.stage == 'removing' then -- a dump brings a job without its timer
      changed[index_name] = not native.timer(record.key(state.job_name(schema.index(name, index_name, known)))) or nil
    end
  end
  for index_name, index in pairs(declared) do
    local stage = (stored.indexes[index_name] or {}).stage or 'removing'
    if stage == 'removing' then state.add(tx, stored, index) end
    if stage ~= 'building' and stage ~= 'ready' then changed[index_name] = true end
  end
  for _, old in ipairs((divide(stored, lacked))) do
    stored.replaced = stored.replaced or {}
    table.insert(stored.replaced, 1, old)
    if not declared[old.name] then -- its removal ends before it has begun
      changed[old.name] = nil
      start(tx, stored, old, nil)
    end
  end
  for index_name in pairs(changed) do begin(tx, stored, name, index_name) end
  stored.revision = native.revision()
  conclude(tx, name, stored)
end

--- Makes the states of all tables follow the running revision. The caller vouches that all regions have it.
---@param tx flotilla.Tx
---@param number integer  of the revision that the caller means
---@param wants_copy boolean?  for the regions
---@return true|table?
---@return string? reason
function changes.settle(tx, number, wants_copy)
  local running, its_number = native.revision()
  if its_number ~= number then return nil, ('revision %d runs here, not %s'):format(its_number, tostring(number)) end
  local schemas, states = schema.of_app(), changes.states(tx)
  for name, stored in pairs(states) do
    if state.is_ahead(stored) then return nil, 'a later revision is in force' end
    if stored.revision ~= running or stored.is_recovered then settle_table(tx, name, stored, schemas[name]) end
  end
  return not wants_copy or copy.make(tx, states, state.save)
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
  begin(tx, stored, table_name, name)
  conclude(tx, table_name, stored)
  return true
end

--- If a plain write has replaced the state of a table, rebuilds its indexes and removes those that came with it.
---@param tx flotilla.Tx
---@param name string
function changes.repair(tx, name)
  local stored = state.load(tx, name)
  if stored.is_recovered then conclude(tx, name, stored) end
end

return changes
