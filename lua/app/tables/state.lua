-- flotilla: app/tables/state.lua
-- The stored state of a table: which indexes writers maintain, and which of them may be read.
--
--   waiting --> building --> ready        and from each of them --> removing --> gone
--                       '--> stopped
--
-- Writers maintain every index of the state that is not `removing`, whatever their own tables.lua says. Only a revision
-- that has *settled* the state (changes.lua) knows it without reading it.
-- docs/internals/decisions/0018-indexes-follow-a-stored-state.md says why that is enough.
local jobs = require 'flotilla.jobs'
local keys = require 'flotilla.keys'
local schema = require 'flotilla.tables.schema'

local state = { PREFIX = keys.encode '.tables' }

---@class flotilla.TableState
---@field revision string               the name of the one that has settled it; empty: none has
---@field fields table<string, true>    all that a row may have
---@field indexes table<string, flotilla.IndexState>

---@class flotilla.IndexState
---@field fields string[]
---@field unique boolean
---@field signature string
---@field stage 'waiting'|'building'|'ready'|'stopped'|'removing'
---@field problems? string[]  the first rows that could get no entry

---@param value string?
---@return flotilla.TableState
function state.decode(value) return value and msgpack.decode(value) or { revision = '', fields = {}, indexes = {} } end

---@param tx flotilla.Tx
---@param name string  of the table
---@return flotilla.TableState
function state.load(tx, name) return state.decode(tx:get(keys.encode('.tables', name))) end

---@param tx flotilla.Tx
---@param name string
---@param stored flotilla.TableState
function state.save(tx, name, stored) tx:put(keys.encode('.tables', name), msgpack.encode(stored)) end

local decoded = {} ---@type table<string, { value: string?, state: flotilla.TableState }>  the last one of each table

-- Like load(), but cheaper. The result must not be changed.
---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@return flotilla.TableState
local function peek(tx, t)
  local value, last = tx:get(t.state_key), decoded[t.name]
  if not last or last.value ~= value then
    last = { value = value, state = state.decode(value) }
    decoded[t.name] = last
  end
  return last.state
end

--- Returns true if a later revision than the running one has settled the state. A restored state may be of another cluster.
---@param stored flotilla.TableState
---@return boolean
function state.is_ahead(stored)
  local running = native.revision()
  return stored.revision > running and stored.revision:match '^%x+' == running:match '^%x+'
end

---@param index flotilla.IndexSchema
---@return string
function state.job_name(index) return 'index ' .. index.path end

--- Puts an index into the state, as `waiting`.
---@param tx flotilla.Tx
---@param stored flotilla.TableState
---@param index flotilla.IndexSchema
function state.add(tx, stored, index)
  if stored.indexes[index.name] then jobs.cancel(tx, state.job_name(index)) end
  stored.indexes[index.name] = { fields = index.fields, unique = index.unique, signature = index.signature, stage = 'waiting' }
end

-- Adds what the running revision is about to write, so that a later one can remove it.
---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@return flotilla.TableState
local function announce(tx, t)
  local stored, is_changed, added = state.load(tx, t.name), false, {}
  for _, name in ipairs(t.names) do stored.fields[name], is_changed = true, is_changed or not stored.fields[name] end
  for _, index in ipairs(state.is_ahead(stored) and {} or t.indexes) do
    local known = stored.indexes[index.name]
    if not known or known.stage == 'removing' then added[#added + 1] = index end
  end
  if not is_changed and not added[1] then return stored end
  native.must(function() -- a job ends only together with its stage
    for _, index in ipairs(added) do state.add(tx, stored, index) end
    state.save(tx, t.name, stored)
  end)
  return stored
end

--- Returns the indexes that a write to the table has to maintain.
---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@return flotilla.IndexSchema[]
function state.maintained(tx, t)
  if native.is_settled() then return t.indexes end
  if peek(tx, t).revision == native.revision() then
    native.note_settled()
    return t.indexes
  end
  local indexes = {}
  for name, known in pairs(announce(tx, t).indexes) do
    if known.stage ~= 'removing' then indexes[#indexes + 1] = schema.index(t.name, name, known) end
  end
  return indexes
end

--- Returns true if the index has an entry for every row.
---@param tx flotilla.Tx
---@param index flotilla.IndexSchema  a declared one
---@return boolean
function state.is_ready(tx, index)
  local known = peek(tx, assert(index.of)).indexes[index.name]
  return known ~= nil and known.stage == 'ready' and known.signature == index.signature
end

return state
