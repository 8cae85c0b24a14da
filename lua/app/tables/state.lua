-- flotilla: app/tables/state.lua
-- The stored state of a table: which indexes writers maintain, and which of them may be read.
--
--   waiting --> building --> ready        and from each of them --> removing --> gone
--                       '--> stopped
--
-- Writers maintain every index of the state that is not `removing`, whatever their own tables.lua says. A revision that has
-- *settled* the state (changes.lua) goes by the copy in its region instead, as far as that cannot be outdated.
-- docs/internals/decisions/0018-indexes-follow-a-stored-state.md says why that is enough.
local copy = require 'flotilla.tables.copy'
local entries = require 'flotilla.tables.entries'
local jobs = require 'flotilla.jobs'
local keys = require 'flotilla.keys'
local schema = require 'flotilla.tables.schema'

local state = { PREFIX = keys.encode '.tables' }

---@class flotilla.TableState
---@field revision string               the name of the one that has settled it; empty: none has
---@field fields table<string, true>    all that a row may have
---@field indexes table<string, flotilla.IndexState>
---@field replaced? flotilla.IndexSchema[]  indexes that serve until their successors are whole (replaced.lua); never empty
---@field version? integer              of the last copy that it has changed
---@field owner? string                 the cluster and the namespace of that copy
---@field is_recovered? boolean         from the copy, so its jobs and entries are in doubt
---@field is_loaded? boolean           `kv load` has written it

---@class flotilla.IndexState
---@field fields string[]
---@field unique boolean
---@field signature string
---@field stage 'waiting'|'building'|'ready'|'stopped'|'removing'
---@field problems? string[]  the first rows that could get no entry
---@field is_whole? boolean   it has been ready, so it can be read while it is `building` or `stopped`

---@param name string  of the table
---@param value string?
---@return flotilla.TableState
function state.decode(name, value)
  local stored = entries.decode(value)
  return copy.recover(name, stored and stored.indexes and stored or { revision = '', fields = {}, indexes = {} })
end

---@param tx flotilla.Tx
---@param name string
---@return flotilla.TableState
function state.load(tx, name) return state.decode(name, tx:get(keys.encode('.tables', name))) end

---@param tx flotilla.Tx
---@param name string
---@param stored flotilla.TableState
function state.save(tx, name, stored) native.put(tx, keys.encode('.tables', name), msgpack.encode(stored)) end

---@type table<string, { value: string?, copied: table?, state: flotilla.TableState }>  the last one of each table
local decoded = {}

--- Like load(), but cheaper. The result must not be changed.
---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@return flotilla.TableState
function state.peek(tx, t)
  local value, copied, last = tx:get(t.state_key), copy.get(t.name), decoded[t.name]
  if not last or last.value ~= value or last.copied ~= copied then
    last = { value = value, copied = copied, state = state.decode(t.name, value) }
    decoded[t.name] = last
  end
  return last.state
end

--- Returns true if a later revision than the running one has settled the state. A restored state may only look so.
---@param stored flotilla.TableState
---@return boolean
function state.is_ahead(stored)
  local running = native.revision()
  return stored.revision > running and stored.revision:match '^%x+' == running:match '^%x+' and not native.is_latest()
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

-- What a copy has said about the running revision. Only the settling of a later one can make it untrue.
local is_as_declared = {} ---@type table<string, boolean?>  by table: writers maintain just the declared indexes
local is_built = {} ---@type table<string, boolean?>        by the path of an index

---@param known flotilla.IndexState
---@return boolean
local function has_ended_whole(known) return known.stage == 'ready' or known.stage == 'stopped' and known.is_whole == true end

-- Returns the copied state of a table, if the running revision has settled it.
---@param name string
---@return flotilla.TableState?
local function settled_copy(name)
  local copied = copy.get(name)
  return copied and copied.revision == native.revision() and copied or nil
end

--- Returns the indexes that a write to the table has to maintain.
---@param tx flotilla.Tx
---@param t flotilla.TableSchema
---@return flotilla.IndexSchema[]
---@return flotilla.IndexSchema[]? replaced
function state.maintained(tx, t)
  if not is_as_declared[t.name] then
    local copied = settled_copy(t.name)
    is_as_declared[t.name] = copied and not copied.replaced
  end
  if is_as_declared[t.name] and native.is_latest() then return t.indexes end
  local stored, indexes = state.peek(tx, t), {}
  if stored.revision == native.revision() then return t.indexes, stored.replaced end
  for name, known in pairs(announce(tx, t).indexes) do
    if known.stage ~= 'removing' then indexes[#indexes + 1] = schema.index(t.name, name, known) end
  end
  return indexes, stored.replaced
end

--- Returns true if the index has an entry for every row.
---@param known flotilla.IndexState
---@return boolean
function state.is_whole(known) return known.stage == 'ready' or known.is_whole == true and known.stage ~= 'removing' end

---@param tx flotilla.Tx
---@param index flotilla.IndexSchema  a declared one
---@return boolean is_whole
---@return boolean is_ready  also, no entries of a replaced index are in a reader's way
function state.of_index(tx, index)
  if not is_built[index.path] or native.is_snapshot() then -- a snapshot may be older than what other calls have learned
    local copied = settled_copy(index.table)
    local known = copied and copied.indexes[index.name]
    is_built[index.path] = known and has_ended_whole(known)
  end
  if is_built[index.path] and native.is_latest() then return true, true end
  local known = state.peek(tx, assert(index.of)).indexes[index.name]
  if not known or known.signature ~= index.signature then return false, false end
  return state.is_whole(known), has_ended_whole(known)
end

return state
