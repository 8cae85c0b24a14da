-- The decisions about a backup repository (cli/lua/repository).
local modules = { cli = {}, ['repository.native'] = { is_running = function(pid) return pid ~= 13 end } }
local function load(name)
  local globals = setmetatable({ require = load }, { __index = _G })
  modules[name] = modules[name] or setfenv(assert(loadfile('cli/lua/' .. name:gsub('%.', '/') .. '.lua')), globals)()
  return modules[name]
end
local catalog, clocks, schedule = load 'repository.catalog', load 'repository.clocks', load 'repository.schedule'
local lock, scrub = load 'repository.lock', load 'repository.scrub'

local DAY = 86400000
local MONDAY = 1767571200000 -- 2026-01-05
local function print_time(ms) return os.date('!%Y-%m-%dT%H:%M:%SZ', ms / 1000) end

describe('a backup repository', function()
  local files, manifests, unread, today
  before_each(function() files, manifests, unread, today = {}, {}, {}, 0 end)

  local function list()
    local backups = catalog.backups(files, manifests, unread, function() end)
    clocks.date(backups, MONDAY + today * DAY)
    return backups
  end
  local function last() return table.remove(list()) end

  --- `ahead`: days by which the clocks of the cluster, the run and the storage are wrong.
  local function add(day, is_full, bytes, ahead)
    local ms, readings = MONDAY + day * DAY, {}
    for i = 1, 3 do readings[i] = ms + (ahead and ahead[i] or 0) * DAY end
    local name, data = catalog.next_name(list(), 0, print_time(ms), 'ab'), { bytes = bytes or is_full and 1000 or 1, file_bytes = 2 ^ 40 }
    manifests[name] = { name = name, ms = ms, clocks = readings, day = day, parent = not is_full and last().name or nil, data = data }
    files[name .. '.manifest'], files[name .. '.data.0'] = { ms = readings[3] }, { ms = readings[3], bytes = data.bytes }
    today = day + (ahead and ahead[2] or 0)
    return name
  end

  --- Returns the days of the backups that stay.
  local function prune(keep)
    for _, backup in ipairs(schedule.expired(list(), keep, print_time)) do
      for _, file in ipairs(backup.files) do files[file] = nil end
    end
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
    files[full .. '.data.0'] = { bytes = 999, ms = 0 }
    assert.matches('cannot be restored', schedule.why_full(last(), MONDAY, DAY))
  end)

  it('keeps the ends of days, weeks and months', function()
    for day = 0, 60, 0.5 do add(day, true) end
    assert.equal(121, #prune {})
    assert.same({ 26.5, 48.5, 54.5, 55.5, 59.5, 60 }, prune { daily = 2, weekly = 3, monthly = 3 })
  end)

  it('keeps the last good backup, however many damaged ones follow', function()
    add(0, true)
    files[add(50, true) .. '.damaged'] = { ms = 0 }
    add(51)
    assert.same({ 0, 50, 51 }, prune { ms = 1 })
  end)

  it('lets no incomplete backup take the place of another one', function()
    for day = 0, 2.5, 0.5 do manifests[add(day, true)].incomplete = day >= 1.5 and 1 or nil end
    assert.same({ 0.5, 1, 1.5, 2, 2.5 }, prune { daily = 2 })
    assert.same({ 0.5, 1, 1.5, 2, 2.5 }, prune { ms = 1 })
  end)

  it('keeps a damaged backup as long as a good one, and the good one before it', function()
    for day = 0, 2.5, 0.5 do add(day, true) end
    files[list()[4].name .. '.damaged'] = { ms = 0 }
    assert.same({ 1, 1.5, 2.5 }, prune { daily = 2 })
    add(3, true)
    assert.same({ 2.5, 3 }, prune { daily = 2 })
  end)

  it('keeps a backup that could not be read, and the one that it may need', function()
    add(0, true)
    local name = add(1)
    add(2, true)
    manifests[name], unread[name] = nil, 'refused'
    add(3, true)
    add(4, true)
    local expired = schedule.expired(list(), { daily = 1 }, print_time)
    assert.same({ 4, 3 }, { expired[1].number, expired[#expired].number })
  end)

  it('keeps what a backup may need whose parent is missing', function()
    add(0, true)
    local parent = add(1)
    add(2)
    files[parent .. '.manifest'], files[parent .. '.data.0'] = nil, nil
    add(3, true)
    assert.same({ 0, 2, 3 }, prune { ms = DAY / 2, daily = 2 })
  end)

  it('keeps a held backup for 30 days longer than its retention', function()
    files[('%s.held-%d'):format(add(0, true), MONDAY + DAY)] = { ms = 0 }
    for day = 1, 34 do
      add(day, true)
      assert.equal(day < 33, prune { ms = 2 * DAY }[1] == 0)
    end
  end)

  it('holds a backup for 30 days longer also if most days have no backup', function()
    local first, gone_on = add(0, true), {}
    files[('%s.held-%d'):format(first, MONDAY + 7 * DAY)] = { ms = 0 }
    for day = 7, 98, 7 do
      add(day, true)
      gone_on[#gone_on + 1] = prune { daily = 7 }[1] ~= 0 and day or nil
    end
    assert.equal(84, gone_on[1]) -- without the hold, on day 49
  end)

  it('keeps the last backup of a period for each cluster', function()
    for i, mark in ipairs { 'a', 'b', 'a', 'b' } do manifests[add(i / 8, true)].marks = { mark } end
    assert.same({ 3 / 8, 4 / 8 }, prune { daily = 1 })
  end)

  it('builds on the backup that was made last, also if a clock went back', function()
    add(900, true)
    add(1, true)
    assert.equal(1, last().day)
    assert.same({ 900, 1 }, prune { daily = 1 })
  end)

  for clock, ahead in pairs { cluster = { 365, 0, 0 }, storage = { 0, 0, 365 } } do
    it('keeps its time when the clock of the ' .. clock .. ' jumps ahead', function()
      for day = 0, 5 do add(day, true) end
      for day = 6, 12 do
        add(day, true, nil, ahead)
        assert.same({ day - 3, day - 2, day - 1, day }, prune { ms = 3 * DAY })
      end
    end)
  end

  for _, days in ipairs { 365, -10 } do
    it(('loses no day when all clocks jump by %d days'):format(days), function()
      for day = 0, 20 do add(day, true) end
      for day = 21, 30 do
        add(day, true, nil, day == 21 and { days, days, days } or nil)
        local left = prune { ms = 3 * DAY, daily = 5 }
        assert.same({ day - 4, day - 3, day - 2, day - 1, day }, { unpack(left, #left - 4) })
      end
      assert.equal(5, #list())
    end)
  end

  it('reads a large chain in shares, and all of it within two rounds', function()
    local full, read_on = manifests[add(0, true, 2 ^ 35)], {}
    full.part_bytes, full.parts, full.scrub = scrub.part_bytes(full.data), {}, scrub.complete(MONDAY)
    for i = 1, 32 do full.parts[i], read_on[i] = i, 0 end
    for day = 0.25, 20, 0.25 do
      local parts, state = scrub.due(last(), MONDAY + day * DAY)
      manifests[add(day)].scrub = state
      for _, part in ipairs(parts) do read_on[part.digest or 33] = day end
      assert.is_true(parts[1].backup ~= full or not parts[6] or parts[6].backup ~= full)
      for i = 1, 32 do assert.is_true(MONDAY + read_on[i] * DAY >= state.checked_ms and day - read_on[i] <= 5.5) end
    end
  end)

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
      for past = math.max(day - 10, 0), day do assert.equal(past, backups[#backups - (day - past)].day) end
    end
  end)

  describe('that a command has opened', function()
    local native, contents = modules['repository.native'], load 'repository.contents'
    local repo, rotten, said

    before_each(function()
      rotten, said = {}, {}
      repo = setmetatable({ files = files, manifests = manifests, unread = unread, whole = {}, keys = {}, place = { prefix = '' } },
        { __index = contents })
      function repo.place.try_put() end
      function repo.place.try_remove() end
      function contents.open()
        for _, backup in pairs(manifests) do backup.data.digest = 'right' end
        for name, file in pairs(files) do file.bytes, file.name = file.bytes or 0, name end
        repo:update(files)
        return repo
      end
      native.print_time = print_time
      function native.parse_time(text) return tonumber(text) and 0 end
      function native.describe_process() return { now_ms = MONDAY + today * DAY } end
      function native.try(name, argument)
        if name == 'parse_time' then return native.parse_time(argument) end
        return { digest = rotten[argument.name] and 'wrong' or 'right' }
      end
      function modules.cli.warn(format, ...) said[#said + 1] = format:format(...) end
      function modules.cli.fail(_, format, ...) error('failed: ' .. format:format(...), 0) end
    end)

    local function verify(at)
      local ok, failure = pcall(load('repository.actions').verify, { at = at })
      return ok and said[#said] or failure
    end
    local function lose_manifest(name) files[name .. '.manifest'], files[name .. '.sums.0'], manifests[name] = nil, { ms = 0 }, nil end

    for link = 0, 3 do
      it(link == 0 and 'loses its expired backups' or ('loses no backup if link %d of the last chain has rotted'):format(link), function()
        local old = add(0, true)
        local chain = { add(1, true), add(2), add(3) }
        rotten[chain[link] or ''] = true
        local problem = load('repository.prune').expire(contents.open(), { list = function() return files end }, { daily = 1 })
        assert.same({ link > 0, link > 0 }, { problem ~= nil, files[old .. '.data.0'] ~= nil })
      end)
    end

    it('advises a new backup if the last one is lost, and names others only if there are any', function()
      local first = add(0, true)
      rotten[first] = true
      assert.matches('^failed: 1 of 1 backups cannot be restored\n.*backup run', verify())
      add(1, true)
      assert.matches('shows the others$', verify())
    end)

    it('fails to verify if the newest manifest is missing, unless a run may not have written it', function()
      local first, second = add(0, true), add(1, true)
      lose_manifest(second)
      assert.matches('^failed: .* has no manifest\n.*backup run', verify())
      assert.matches('^1 backup is whole;', verify(first))
      files['lock-ab-00-1'] = { ms = 0 }
      assert.matches('^1 backup is whole, and 1 without a manifest', verify())
      files['lock-ab-00-1'] = nil
      add(2, true)
      assert.matches('^2 backups are whole, and 1 without a manifest', verify())
    end)

    it('says how it has read a number in --at', function()
      add(0, true)
      assert.matches('no backup is that old.*%-%-at 3 means 1970%-01%-01', verify '3')
    end)
  end)

  it('lets rclone have the password of its config, and no log among its output', function()
    local native = modules['repository.native']
    local function passed(name, text)
      local variables = { RCLONE_S3_ENV_AUTH = 'true', [name] = text }
      function native.list_variables() return { name } end
      function native.get_variable(its) return variables[its] end
      function native.set_variable(its, its_text) variables[its] = its_text end
      load('repository.rclone').configure()
      return variables[name]
    end
    function native.describe_process() return { timeout_ms = 9000 } end
    function modules.cli.warn() end
    assert.equal('word', passed('RCLONE_CONFIG_PASS', 'word'))
    assert.equal('/var/log/rclone', passed('RCLONE_LOG_FILE', '/var/log/rclone'))
    assert.equal('pass s3', passed('RCLONE_PASSWORD_COMMAND', 'pass s3'))
    assert.equal('headers', passed('RCLONE_DUMP', 'headers'))
    assert.is_nil(passed('RCLONE_DUMP', 'headers,filters'))
    assert.is_nil(passed('RCLONE_LOG_FILE', '/dev/stdout'))
  end)

  it('trusts the id of a process only on its own machine', function()
    local rival, stale = lock.judge({ ['lock-1-aa-7'] = { ms = 0 }, ['lock-2-aa-13'] = { ms = 0 }, ['lock-3-bb-13'] = { ms = 0 } },
      'lock-1-aa-7', 0)
    assert.same({ 'lock-3-bb-13', { 'lock-2-aa-13' } }, { rival, stale })
  end)
end)
