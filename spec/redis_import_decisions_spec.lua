-- The decisions of `flotilla redis import`: when it trusts its source, what it copies next, and what it keeps of a list.
local function load(name)
  return setfenv(assert(loadfile('cli/lua/' .. name:gsub('%.', '/') .. '.lua')), setmetatable({ require = load }, { __index = _G }))()
end

describe('the source of `flotilla redis import`', function()
  local source = load 'import.redis_source'

  local function state(changes, nodes)
    local fields = {
      run_id = 'a', role = 'master', loading = 0, db0 = 'keys=60,expires=0', db3 = 'keys=40,expires=0', evicted_keys = 0,
      rdb_changes_since_last_save = 7, rdb_last_save_time = 1, total_commands_processed = 50, cmdstat_set = 'calls=7,usec=1',
    }
    local info = '# Server\r\n'
    for name, value in pairs(changes or {}) do fields[name] = value or nil end
    for name, value in pairs(fields) do info = ('%s%s:%s\r\n'):format(info, name, value) end
    return source.parse(info, nodes)
  end

  it('has a say about absent keys only if it is complete', function()
    local function doubt(changes, may_be_empty) return source.doubt(state(), state(changes), may_be_empty) end
    assert.is_nil(doubt {})
    assert.is_nil(doubt { role = 'slave', master_link_status = 'up' })
    assert.matches('loading', doubt { loading = 1 })
    assert.matches('loading', doubt { async_loading = 1 })
    assert.matches('without a link', doubt { role = 'slave', master_link_status = 'down' })
    assert.matches('no keys at all', doubt { db0 = false, db3 = false })
    assert.is_nil(doubt({ db0 = false, db3 = false }, true))
  end)

  it('is not followed after a restart without half of its keys', function()
    assert.is_nil(source.loss(state(), state { run_id = 'b', db0 = 'keys=10' }))
    assert.matches('only 49 of its 100 keys', source.loss(state(), state { run_id = 'b', db0 = 'keys=9' }))
    assert.matches('only 0 of', source.doubt(state(), state { run_id = 'b', db0 = false, db3 = false }, true))
    assert.is_nil(source.loss(state(), state { run_id = 'b', db0 = false, loading = 1 }))
    local replica = { role = 'slave', master_link_status = 'up', master_replid = 'x' }
    local before = state(replica)
    replica.master_replid, replica.db0 = 'y', false
    assert.matches('changed its master', source.loss(before, state(replica)))
  end)

  it('is compared in full after what tracking does not report', function()
    assert.is_nil(source.untracked(state(), state { total_commands_processed = 99, master_replid = 'a replica has come' }))
    assert.matches('restarted', source.untracked(state(), state { run_id = 'b' }))
    assert.matches('has run SWAPDB', source.untracked(state(), state { cmdstat_swapdb = 'calls=1,usec=1' }))
    assert.matches('were reset', source.untracked(state(), state { total_commands_processed = 49 }))
    local function node(own, other)
      return state({}, ('a :1@2 master - 0 0 1 connected %s\nb :3@4 myself,master - 0 0 2 connected %s\n'):format(other, own))
    end
    assert.is_nil(source.untracked(node('0-99', '100-199'), node('0-99', '100-150')))
    assert.matches('slots', source.untracked(node('0-99', '100-199'), node('0-100', '101-199')))
  end)

  it('has changed after a write or an eviction, also if a save has reset its counter', function()
    local function has_changed(changes) return source.has_changed(state(), state(changes), function(name) return name ~= 'get' end) end
    assert.is_false(has_changed { cmdstat_brpop = 'calls=9' })
    assert.is_true(has_changed { rdb_changes_since_last_save = 8 })
    assert.is_true(has_changed { evicted_keys = 1 })
    assert.is_true(has_changed { run_id = 'b' })
    assert.is_false(has_changed { rdb_last_save_time = 2, rdb_changes_since_last_save = 0, cmdstat_get = 'calls=5' })
    assert.is_true(has_changed { rdb_last_save_time = 2, cmdstat_set = 'calls=14' })
    assert.is_true(has_changed { rdb_last_save_time = 2, total_commands_processed = 1 })
  end)

  it('confirms the absence of a key only with the reply 0', function()
    assert.same({ 'absent', 'present' }, { source.presence '0', source.presence '1' })
    for _, text in ipairs { 'MOVED 1 a:1', 'ASK 1 a:1' } do assert.equal('elsewhere', source.presence { error = text }) end
    for _, text in ipairs { 'NOPERM', 'LOADING', 'CLUSTERDOWN', '' } do assert.equal('unknown', source.presence { error = text }) end
  end)
end)

describe('the backlog of --follow', function()
  local backlog = load 'import.redis_backlog'

  it('has a key once, in the order of the first changes, and again if it changes after it was taken', function()
    local b = backlog.new()
    for now, key in ipairs { 'a', 'b', 'a', 'c' } do b:add(key, now) end
    assert.same({ 3, 9 }, { b:size(), b:age(10) })
    assert.same({ 'a', 'b' }, b:take(2, 10))
    b:add('a', 11)
    assert.same({ 'c', 'a' }, b:take(5, 12))
    assert.same({ 0, 0 }, { b:size(), b:age(13) })
  end)

  it('lets others pass a large key for four times as long as its copy took, but not in the last step', function()
    local b = backlog.new()
    b:rest({ 'large' }, 0, 1000)
    b:add('large', 1000)
    b:add('small', 1001)
    assert.same({ 'small' }, b:take(2, 4999))
    assert.same({ 'large' }, b:take(2, 5000))
    b:rest({ 'large' }, 5000, 6000)
    b:add('large', 6000)
    assert.same({ 'large' }, b:take(1, math.huge))
  end)

  it('is caught up when a pass is short, or as long as the one before without more keys', function()
    local before = { keys = 100, ms = 8000 }
    assert.is_true(backlog.is_caught_up(nil, { keys = 9000, ms = 1999 }))
    assert.is_false(backlog.is_caught_up(nil, before))
    assert.is_true(backlog.is_caught_up(before, { keys = 110, ms = 6001 }))
    assert.is_false(backlog.is_caught_up(before, { keys = 100, ms = 6000 }))
    assert.is_false(backlog.is_caught_up(before, { keys = 111, ms = 9000 }))
  end)

  it('says that it has overflowed, instead of growing', function()
    local b, long = backlog.new(), ('x'):rep(128 * 1024 * 1024 - 200)
    b:add(long, 0)
    b:add('a', 0)
    assert.is_false(b:has_overflowed())
    b:add('b', 0)
    assert.same({ true, 2 }, { b:has_overflowed(), b:size() })
  end)
end)

describe('the cache of --follow', function()
  it('makes room at the cost of keys that have not changed for a minute', function()
    local cache = load('import.redis_cache').new()
    local all = cache:room_for('a', 0)
    cache:put('a', { bytes = 1000 }, 0)
    assert.equal(all - 1000, cache:room_for('b', 90000))
    cache:put('a', { bytes = all - 5 }, 0)
    assert.same({ 5, all }, { cache:room_for('b', 60000), cache:room_for('a', 90000) })
    assert.same({ all }, { cache:room_for('b', 60001), cache:get 'a' })
  end)
end)

describe('the part of a list that --follow keeps', function()
  local function kept(old_text, new_text)
    local old, new = { old_text:byte(1, -1) }, { new_text:byte(1, -1) }
    local first, last, shift = load('import.redis_diff').common_run(old, new)
    assert.equal(old_text:sub(first, last), new_text:sub(first + shift, last + shift))
    return old_text:sub(first, last)
  end

  it('is all that pushes and pops have left', function()
    assert.equal('abcdef', kept('abcdef', 'abcdef'))
    assert.equal('abcd', kept('abcdef', 'xyzabcd'))
    assert.equal('cde', kept('abcdef', 'xcdey'))
    assert.equal('f', kept('abcdef', 'fgh'))
    assert.equal(('a'):rep(40), kept(('a'):rep(40), 'x' .. ('a'):rep(45)))
  end)

  it('is the longer side of a change in the middle, or nothing', function()
    assert.equal('defg', kept('abcdefg', 'abdefg'))
    assert.equal('', kept('abc', 'xyz'))
    assert.equal('', kept('abc', ''))
  end)
end)

describe('a pending entry of `flotilla redis import`', function()
  local pending = load 'import.redis_pending'

  it('keeps its idle time, and can be claimed at once after XNACK', function()
    local function idle_ms(row) return tonumber(table.concat(pending.claim('s', 'g', row), ' '):match 'IDLE (%S+)') end
    assert.equal(70, idle_ms { '1-0', 'ada', '70', '1' })
    assert.is_true(idle_ms { '1-0', '', '-1', '1' } > 365 * 86400 * 1000)
  end)
end)
