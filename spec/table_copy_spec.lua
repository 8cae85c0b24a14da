-- A Lua state serves many calls, so it may have met a newer copy of the tables' states than a snapshot has fetched.
describe('a snapshot from before the end of a build', function()
  it('does not go by what later calls have learned', function()
    local function at(stage, version)
      return { revision = 'r', version = version, indexes = { x = { stage = stage, signature = 'a' } } }
    end
    local function same(value) return value end
    local seen, is_snapshot = at('ready', 2), false
    local modules = { ['flotilla.keys'] = { encode = same }, ['flotilla.tables.entries'] = { decode = same } }
    local env = setmetatable({ require = function(name) return modules[name] end, msgpack = { decode = same }, native = {
      revision = function() return 'r' end,
      is_latest = function() return true end,
      is_snapshot = function() return is_snapshot end,
      copy_of_states = function(known) return seen.version, seen.version == known and '' or { t = seen } end,
    } }, { __index = _G })
    local function load(name) return setfenv(assert(loadfile('lua/app/tables/' .. name .. '.lua')), env)() end
    modules['flotilla.tables.copy'] = load 'copy'
    local state, tx = load 'state', { get = function() return seen end }
    local index = { table = 't', name = 'x', path = 't.x', signature = 'a', of = { name = 't' } }

    assert.same({ true, true }, { state.of_index(tx, index) })
    seen, is_snapshot = at('building', 1), true
    assert.same({ false, false }, { state.of_index(tx, index) })
  end)
end)
