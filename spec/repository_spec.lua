-- The decisions about a backup repository (cli/lua/repository).
local modules = { cli = {}, ['repository.native'] = { is_running = function(pid) return pid ~= 13 end } }
local function load(name)
  local globals = setmetatable({ require = load }, { __index = _G })
  modules[name] = modules[name] or setfenv(assert(loadfile('cli/lua/' .. name:gsub('%.', '/') .. '.lua')), globals)()
  return modules[name]
end
local catalog, schedule, lock = load 'repository.catalog', load 'repository.schedule', load 'repository.lock'

local DAY = 86400000
local MONDAY = 1767571200000 -- 2026-01-05
local function print_time(ms) return os.date('!%Y-%m-%dT%H:%M:%SZ', ms / 1000) end

describe('a backup repository', function()
  local files, manifests
  before_each(function() files, manifests = {}, {} end)

  local function list() return catalog.backups(files, manifests, function() end) end
  local function last() return (catalog.at(list(), math.huge)) end

  local function add(day, is_full, bytes)
    local ms = MONDAY + day * DAY
    local name, data = catalog.next_name(list(), print_time(ms), 'ab'), { bytes = bytes or is_full and 1000 or 1, file_bytes = 9999 }
    manifests[name] = { name = name, ms = ms, day = day, parent = not is_full and last().name or nil, data = data }
    files[name .. '.manifest'], files[name .. '.data.0'] = { ms = ms }, data
    return name
  end

  --- Returns the days of the backups that stay.
  local function prune(keep)
    for _, backup in ipairs(schedule.expired(list(), keep, print_time)) do files[backup.name .. '.manifest'] = nil end
    for _, file in ipairs(catalog.garbage(files)) do files[file] = nil end
    local days = {}
    for i, backup in ipairs(list()) do days[i] = backup.day end
    return days
  end

  it('gets a full backup when the last is a week old, also if the timer is early', function()
    add(0, true)
    assert.is_nil(schedule.why_full(last(), MONDAY + 6.75 * DAY, 7 * DAY))
    assert.matches('as old as', schedule.why_full(last(), MONDAY + 7 * DAY - 600000, 7 * DAY))
  end)

  it('ends a chain that is large, long or broken', function()
    add(0, true)
    add(0, false, 2001)
    assert.matches('twice', schedule.why_full(last(), MONDAY, DAY))
    local full = add(0, true)
    for _ = 2, 200 do add(0) end
    assert.matches('200', schedule.why_full(last(), MONDAY, DAY))
    files[full .. '.data.0'] = { bytes = 999 }
    assert.matches('cannot be restored', schedule.why_full(last(), MONDAY, DAY))
  end)

  it('keeps the ends of days, weeks and months', function()
    for day = 0, 60, 0.5 do add(day, true) end
    assert.equal(121, #prune {})
    assert.same({ 26.5, 48.5, 54.5, 55.5, 59.5, 60 }, prune { daily = 2, weekly = 3, monthly = 3 })
  end)

  it('keeps the last good backup, however many damaged ones follow', function()
    add(0, true)
    files[add(50, true) .. '.damaged'] = {}
    add(51)
    assert.same({ 0, 50, 51 }, prune { ms = 1 })
  end)

  it('builds on the backup that was made last, also if a clock went back', function()
    add(900, true)
    add(1, true)
    assert.equal(1, last().day)
    assert.same({ 900, 1 }, prune { daily = 1 })
  end)

  for clock, ahead in pairs { cluster = { 365, 0 }, storage = { 0, 365 } } do
    it('keeps its time when the clock of the ' .. clock .. ' jumps ahead', function()
      for day = 0, 5 do add(day, true) end
      for day = 6, 12 do
        local name = add(day + ahead[1], true)
        manifests[name].day, files[name .. '.manifest'].ms = day, MONDAY + (day + ahead[2]) * DAY
        assert.same({ day - 3, day - 2, day - 1, day }, prune { ms = 3 * DAY })
      end
    end)
  end

  it('expires backups as before when it was copied', function()
    for day = 0, 5 do files[add(day, true) .. '.manifest'].ms = MONDAY + 6 * DAY end
    assert.same({ 3, 4, 5 }, prune { ms = 2 * DAY })
  end)

  it('can restore every moment of the kept time, for a year', function()
    for day = 0, 365 do
      add(day, schedule.why_full(last(), MONDAY + day * DAY, 7 * DAY) ~= nil)
      assert.is_true(#prune { ms = 9.5 * DAY, monthly = 3 } <= 17 + 2 * 7)
      local backups = list()
      for _, backup in ipairs(backups) do assert.is_nil(backup.problem) end
      for past = math.max(day - 10, 0), day do assert.equal(past, catalog.at(backups, MONDAY + (past + 0.5) * DAY).day) end
    end
  end)

  it('trusts the id of a process only on its own machine', function()
    local rival, stale = lock.judge({ ['lock-1-aa-7'] = { ms = 0 }, ['lock-2-aa-13'] = { ms = 0 }, ['lock-3-bb-13'] = { ms = 0 } },
      'lock-1-aa-7')
    assert.same({ 'lock-3-bb-13', { 'lock-2-aa-13' } }, { rival, stale })
  end)
end)
