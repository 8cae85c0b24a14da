-- flotilla: app/tables/copy.lua
-- The copy of the tables' states that each region has beside its revision, so that calls need not reach the states.
--
--   the states --make(), called by the PD leader--> every region of the namespace --get()--> calls with a home there
--
-- It may be old. It is no key, so no write and no backup can bring a wrong one.
local copy = {}

-- The newest one that this Lua state has met, or that of its last snapshot.
local last = { version = 0, packed = {}, states = {} }

--- Returns the copied state of a table, which must not be changed. It has no fields and no problems.
---@param name string
---@return flotilla.TableState?
function copy.get(name)
  local version, packed = native.copy_of_states(last.version)
  if packed ~= '' then last = { version = version, packed = msgpack.decode(packed), states = {} } end
  if version == 0 or not last.packed[name] then return nil end
  last.states[name] = last.states[name] or msgpack.decode(last.packed[name])
  return last.states[name]
end

-- Problems quote rows, which a rule may keep out of other regions.
---@param stored flotilla.TableState
---@return string
local function pack(stored)
  local indexes = {}
  for name, known in pairs(stored.indexes) do
    indexes[name] = { fields = known.fields, unique = known.unique, signature = known.signature, stage = known.stage,
      is_whole = known.is_whole }
  end
  return msgpack.encode { revision = stored.revision, indexes = indexes, replaced = stored.replaced, version = stored.version,
    owner = stored.owner }
end

-- The rows and entries of a dump may be of different moments, so no index of a loaded state counts as built.
---@param stored flotilla.TableState
local function doubt_indexes(stored)
  for _, known in pairs(stored.indexes) do
    known.stage, known.is_whole, known.problems = known.stage == 'removing' and 'removing' or 'waiting', nil, nil
  end
  for _, old in ipairs(stored.replaced or {}) do
    stored.indexes[old.name] = stored.indexes[old.name]
      or { fields = old.fields, unique = old.unique, signature = old.signature, stage = 'removing' }
  end
  stored.revision, stored.replaced = '', nil
end

--- Returns the state to go by: the stored one, unless a plain write has deleted it, or put an older or foreign one there.
---@param name string
---@param stored flotilla.TableState
---@return flotilla.TableState
function copy.recover(name, stored)
  local copied = copy.get(name)
  if stored.is_loaded and not copied then doubt_indexes(stored) end
  stored.is_loaded = nil
  if not copied or stored.owner == copied.owner and stored.version >= copied.version then return stored end
  local recovered = msgpack.decode(pack(copied))
  recovered.fields, recovered.is_recovered = stored.fields, true
  for index_name, known in pairs(stored.indexes) do -- their entries may have come with it
    known.stage, recovered.indexes[index_name] = 'removing', recovered.indexes[index_name] or known
  end
  return recovered
end

--- Makes a copy of all states. Those that have changed get its version, and are saved.
---@param tx flotilla.Tx
---@param states table<string, flotilla.TableState>
---@param save fun(tx: flotilla.Tx, name: string, stored: flotilla.TableState)
---@return { version: integer, states: string, is_final: boolean }
function copy.make(tx, states, save)
  local revision, _, namespace = native.revision()
  local owner, packed, newest, version, is_final = revision:match '^%x+%-' .. namespace, {}, 0, 0, true
  for _, stored in pairs(states) do newest = math.max(newest, stored.version or 0) end
  for name, stored in pairs(states) do
    if not copy.get(name) or last.packed[name] ~= pack(stored) then
      stored.owner, stored.version = owner, math.max(tx.now, newest + 1, last.version + 1)
      save(tx, name, stored)
    end
    packed[name], version = pack(stored), math.max(version, stored.version)
    for _, known in pairs(stored.indexes) do is_final = is_final and known.stage == 'ready' end
  end
  return { version = version, states = msgpack.encode(packed), is_final = is_final }
end

return copy
