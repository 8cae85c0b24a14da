-- `flotilla app push`, with a cluster that only answers.
describe('a push of the files that are in force', function()
  local FILES = { { name = 'procedures/p.lua', text = 'return print' } }

  --- Pushes while store 2 needs `polls` more polls to load revision 4. Returns how many of them are left.
  ---@param polls integer
  ---@param regions? table  the result of app.regions; default: as before cluster version 5
  ---@return integer
  local function push(polls, regions)
    local function nothing() end
    package.loaded.cli = {
      format = 'table', print = nothing, warn = nothing,
      fail = function(_, ...) error(string.format(...), 0) end,
      sleep = function() polls = polls - 1 end,
      primitive = function() return FILES end,
      call = function() return { revision = 4, files = FILES, params = {} } end,
      ask = function(verb)
        if verb == 'app.regions' then return regions or {} end
        return { { id = 1, is_up = true, revision = 4 }, { id = 2, is_up = true, revision = polls > 0 and 3 or 4 } }
      end,
    }
    package.loaded.history, package.loaded.app_tables = dofile 'cli/lua/history.lua', dofile 'cli/lua/app_tables.lua'
    dofile('cli/lua/app_changes.lua').push({ namespace = 'shop' }, { 'shop' })
    return polls
  end

  after_each(function() package.loaded.cli, package.loaded.history, package.loaded.app_tables = nil, nil, nil end)

  it('waits for a store that still runs the revision before', function() assert.equal(0, push(3)) end)

  it('fails if that store does not load them', function()
    assert.error_matches(function() push(1000) end, 'stores may still run the one before')
  end)

  it('does not fail because of that store if all regions have them', function()
    assert.has_no.errors(function() push(1000, { revision = 4 }) end)
  end)

  it('names the regions that lack them', function()
    assert.error_matches(function() push(0, { revision = 3, left = 3, behind = { 7, 9 } }) end,
      'revision 4 is partly in force: regions 7, 9 and 1 more did not get it')
  end)
end)

describe('a push that narrows a field', function()
  after_each(function() package.loaded.cli, package.loaded.history, package.loaded.app_tables = nil, nil, nil end)

  local WIDE, NARROW = { { name = 'tables.lua', text = 'wide' } }, { { name = 'tables.lua', text = 'narrow' } }

  --- Pushes revision 5. Only the reading that compares it with revision 4 finds a wrong row.
  ---@param in_force integer
  local function push(in_force)
    local function nothing() end
    local nodes = { behind = {}, regions_have_it = true }
    package.loaded.cli = {
      is_interactive = nothing, ask = nothing,
      fail = function(_, ...) error(string.format(...), 0) end,
      primitive = function(_, arguments) return { users = arguments.files[1].text } end,
      call = function(verb, arguments)
        if verb == 'app.tables' then return { result = { problem = arguments.values[4] == 'wide' and 'a row is wrong' } } end
        local number = arguments.revision or in_force
        return { revision = number, files = number == 5 and NARROW or WIDE, params = {} }
      end,
    }
    package.loaded.history = {
      read_pushable = function() return NARROW end, announce = nothing,
      commit = function() return 5, nodes end,
      wait_for_nodes = function() return nodes end,
    }
    package.loaded.app_tables = dofile 'cli/lua/app_tables.lua'
    dofile('cli/lua/app_changes.lua').push({ namespace = 'shop' }, { 'shop' })
  end

  it('reads the rows again when it is in force', function()
    assert.error_matches(function() push(4) end, 'the new revision is in force, but a row is wrong')
  end)

  it('does so too when it is repeated', function()
    assert.error_matches(function() push(5) end, 'the new revision is in force, but a row is wrong')
  end)
end)
