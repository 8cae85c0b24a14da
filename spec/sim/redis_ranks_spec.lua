-- Ranks in sorted sets: lua/redis/counts.lua and blocks.lua. `SEED=7 ROUNDS=500 busted --run=sim THIS` searches for longer.
local connect = dofile 'spec/sim/redis_client.lua'
local random = math.random

local SEED, ROUNDS = tonumber(os.getenv 'SEED') or 1, tonumber(os.getenv 'ROUNDS') or 24
local LONG = ('x'):rep(256) -- as much as a row's key has of a member

-- ---- The stored tree ----

local function number(text, at, bytes)
  local sum = 0
  for i = at, at + bytes - 1 do sum = sum * 256 + text:byte(i) end
  return sum
end

local function parts_of(text)
  local parts, at = {}, 1
  while at < #text do
    local changes_at = at + 22 + number(text, at + 16, 2)
    local stop = changes_at + number(text, changes_at - 4, 4)
    parts[#parts + 1] = { count = number(text, at, 4), id = number(text, at + 8, 4), fence = text:sub(at + 18, changes_at - 5),
      changes = text:sub(changes_at, stop - 1) }
    at = stop
  end
  return parts
end

-- Appends the blocks under a node, each with its count, its depth and the text from which on places belong to it.
local function list_blocks(nodes, text, changes, from, depth, list)
  local parts, at = parts_of(text), 1
  while at < #changes do
    local change = changes:sub(at, at + 2 + number(changes, at + 1, 2))
    local part = parts[1]
    for _, other in ipairs(parts) do part = change:sub(4) >= other.fence and other or part end
    part.count, part.changes, at = part.count + (change:byte() > 0 and 1 or -1), part.changes .. change, at + #change
  end
  for i, part in ipairs(parts) do
    local first, sum, node = #list + 1, 0, nodes[tostring(part.id)]
    part.from, part.depth, nodes[tostring(part.id)] = i == 1 and from or part.fence, depth, nil
    if part.id == 0 then list[first] = part else list_blocks(nodes, node, part.changes, part.from, depth + 1, list) end
    for k = first, #list do sum = sum + list[k].count end
    if part.count ~= sum then error 'a node has a wrong count' end
  end
  return list
end

-- Holds the tree of a key against its rows. Returns its height, and the rows and bytes of its largest blocks.
local function check_tree(r, key)
  local generation, extra = (r.app:get(key .. '\0\0') or ''):match '^.z(%x+) %d+ %S+ (.*)'
  if not generation then return 0 end
  local prefix, nodes, places, bytes = key .. '\0\0' .. generation .. ':', {}, {}, {}
  for row, value in pairs(r.app:keys(prefix)) do
    local kind, name = row:sub(#prefix + 1, #prefix + 1), row:sub(#prefix + 2)
    if kind == 't' then nodes[name] = value elseif kind == 's' then places[#places + 1], bytes[name] = name, #value end
  end
  if not next(nodes) then return 0 end
  local last_at = extra:byte() == 255 and 7 + number(extra, 5, 2)
  local changes = last_at and extra:sub(last_at + 2 + number(extra, last_at, 2)) or ''
  local taken, root = nodes['']:match '^%d+ %d+ (%d+) (.*)'
  nodes[''] = nil
  local list, at, most_rows, most_bytes = list_blocks(nodes, root, changes:sub(taken + 1), '', 1, {}), 1, 0, 0
  assert.is_nil(next(nodes), 'a node that nothing points to')
  table.sort(places)
  for i, block in ipairs(list) do
    local first, sum = at, 0
    while places[at] and (not list[i + 1] or places[at] < list[i + 1].from) do at, sum = at + 1, sum + bytes[places[at]] end
    if block.count ~= at - first or block.depth ~= list[1].depth then error 'a block has a wrong count or depth' end
    most_rows, most_bytes = math.max(most_rows, block.count), math.max(most_bytes, sum)
  end
  return list[1].depth, most_rows, most_bytes
end

-- Returns a connection to the same rows in a cluster with other options.
local function moved(r, options)
  local other = connect(options)
  other:put_rows(r.app:keys())
  other.app:run(r.app:now() + 1) -- or generations could repeat
  return other
end

-- Gives a set the rows that releases before 0.5 wrote: no tree, and only the two ends in the head. OLD_ROWS checks that.
local function make_old(r, key)
  local row = key .. '\0\0'
  local start, generation, extra = (r.app:get(row) or ''):match '^(.z(%x+) %d+ %S+ )(.*)'
  if not start or extra:byte() ~= 255 then return end
  local last_at = 7 + number(extra, 5, 2)
  r.app:put(row, start .. extra:sub(5, last_at - 1) .. extra:sub(last_at + 2, last_at + 1 + number(extra, last_at, 2)))
  for node in pairs(r.app:keys(row .. generation .. ':t')) do r.app:delete(node) end
end

-- Gives the members m1, m2 ... the scores 1, 2 ...
local function fill(r, key, first, last, padding)
  for from = first, last, 1000 do
    local command = { 'ZADD', key }
    for i = from, math.min(from + 999, last) do command[#command + 1], command[#command + 2] = i, 'm' .. i .. (padding or '') end
    assert.is_number(r:finish(command))
  end
end

-- Counts the rows that the calls of `run` write, and those that they read: in ranges only on demand, which is slow.
local function cost(r, run, counts_reads)
  local core, written, read = r.app.core, 0, 0
  r.app.core = { call = function(_, ...)
    local outcome = core:call(...)
    written = written + #outcome.writes
    for _, span in ipairs(outcome.reads) do
      read = read + 1
      for row in pairs(span.from and counts_reads and r.app.values or {}) do
        read = read + (row >= span.from and row < span.to and 1 or 0)
      end
    end
    return outcome
  end }
  run()
  r.app.core = core
  return written, read
end

-- ---- Random commands ----

local SCORES = {
  function() return 0 end,
  function() return random(-3, 3) end,
  function() return random(-1e6, 1e6) / 64 end,
  function(step) return 1767225600000 + step * 10 + random(0, 30) end,
  function(step) return -step end,
}

local MEMBERS = {
  function(n) return tostring(n) end,
  function(n) return ('\255'):rep(n % 3) .. n % 50 .. ('\0'):rep(math.floor(n / 50)) end,
  function(n) return n .. LONG end,
  function(n) return n % 9 == 0 and n % 7 .. LONG:sub(2) or n % 7 .. LONG .. n end, -- runs, and the members before them
  function(n) return n % 10 == 0 and n .. LONG:rep(n % 70) or 'm' .. n end,
}

local function sorted(scores)
  local members = {}
  for member in pairs(scores) do members[#members + 1] = member end
  table.sort(members, function(a, b) return scores[a] < scores[b] or scores[a] == scores[b] and a < b end)
  return members
end

local function window(list, is_reverse, offset, limit)
  local part = {}
  for i = offset + 1, math.min(offset + limit, #list) do part[i - offset] = list[is_reverse and #list + 1 - i or i] end
  return part
end

-- Draws a range of scores or members. Returns its kind, its two arguments and its members.
local function draw_range(set, members)
  local is_lex = set.score == SCORES[1] and random(4) > 1
  local function bound()
    local member = set.member(random(set.size))
    return is_lex and member or set.scores[member] or set.score(random(set.step)), random(2) == 1
  end
  local min, is_min_open = bound()
  local max, is_max_open = bound()
  if min > max and random(8) > 1 then min, max = max, min end
  local inside = {}
  for _, member in ipairs(members) do
    local x = is_lex and member or set.scores[member]
    if (x > min or x == min and not is_min_open) and (x < max or x == max and not is_max_open) then inside[#inside + 1] = member end
  end
  local function text(x, is_open) return (is_open and '(' or is_lex and '[' or '') .. (is_lex and x or ('%.17g'):format(x)) end
  return is_lex and 'LEX' or 'SCORE', text(min, is_min_open), text(max, is_max_open), inside
end

local function change(send, set)
  local members, kind, scores = sorted(set.scores), random(20), set.scores
  local function forget(list)
    for _, member in ipairs(list) do scores[member] = nil end
    return #list
  end
  if kind <= (set.grows and 15 or 6) then
    local command = { 'ZADD', 'z' }
    for _ = 1, random(8) == 1 and random(set.size) or random(3) do
      local member = set.member(random(set.size))
      set.step = set.step + 1
      scores[member] = set.score(set.step)
      command[#command + 1], command[#command + 2] = scores[member], member
    end
    assert.equal(#sorted(scores) - #members, send(unpack(command)))
  elseif kind <= 16 then
    local is_max, count = random(2) == 1, random(set.grows and 2 or 9)
    assert.equal(2 * forget(window(members, is_max, 0, count)), #send(is_max and 'ZPOPMAX' or 'ZPOPMIN', 'z', count))
  elseif kind == 17 then
    local first, count = random(0, #members), random(set.grows and 4 or 60)
    assert.equal(forget(window(members, false, first, count)), send('ZREMRANGEBYRANK', 'z', first, first + count - 1))
  elseif kind == 18 and not set.grows then
    local by, min, max, inside = draw_range(set, members)
    assert.equal(forget(inside), send('ZREMRANGEBY' .. by, 'z', min, max))
  elseif members[1] and random(8) == 1 then
    send(unpack(random(2) == 1 and { 'COPY', 'z', 'y' } or { 'ZRANGESTORE', 'y', 'z', 0, -1 }))
    assert.equal('OK', send('RENAME', 'y', 'z'))
  elseif members[1] then
    local member = members[random(#members)]
    assert.equal(forget { member }, send('ZREM', 'z', member))
  end
end

local function ask(send, set)
  local members, is_reverse = sorted(set.scores), random(2) == 1
  local rank, limit, rev = random(0, #members), random(6), is_reverse and 'ZREV' or 'Z'
  local page = window(members, is_reverse, rank, limit)
  local by, min, max, inside = draw_range(set, members)
  local offset, kind = random(0, #inside + 1), random(4)
  if kind == 1 then
    assert.equal(page[1] and rank or false, send(rev .. 'RANK', 'z', page[1] or 'absent'))
  elseif kind == 2 then
    assert.same(page, send(rev .. 'RANGE', 'z', rank, rank + limit - 1))
  elseif kind == 3 then
    assert.equal(#inside, send(by == 'LEX' and 'ZLEXCOUNT' or 'ZCOUNT', 'z', min, max))
  else
    if is_reverse then min, max = max, min end
    assert.same(window(inside, is_reverse, offset, limit), send(rev .. 'RANGEBY' .. by, 'z', min, max, 'LIMIT', offset, limit))
  end
end

it('a sorted set agrees with a sorted list, and its tree with its rows', function()
  local heights = {}
  for round = 1, ROUNDS do
    math.randomseed(SEED * 1000 + round)
    local block_rows, is_old = ({ 2, 3, 4, 8, 20 })[random(5)], round % 3 == 0
    local set = { scores = {}, score = SCORES[round % 2 == 0 and 1 or random(2, #SCORES)], member = MEMBERS[round % #MEMBERS + 1],
      size = is_old and 900 or random(20, 400), step = 1 }
    local r = connect { block_rows = block_rows }
    local function send(...)
      if random(3) > 1 then return r(...) end
      local command = { ... }
      for i, word in ipairs(command) do command[i] = type(word) == 'number' and ('%.17g'):format(word) or word end
      return r:exec(nil, command)[1]
    end
    for step = 1, 240 do
      set.grows = step % 120 < 90
      if is_old and step == 60 then
        r.app:run(5) -- timers are not moved
        make_old(r, 'z')
        r = moved(r, { block_rows = block_rows })
      end
      if random(4) > 1 then change(send, set) end
      if random(2) == 1 then ask(send, set) end
      if random(6) == 1 then r.app:run(0.001) end
      if step % 4 == 0 then heights[check_tree(r, 'z')] = true end
    end
    assert.same(sorted(set.scores), r('ZRANGE', 'z', 0, -1))
    r.app:run(5)
    local height, most_rows = check_tree(r, 'z')
    assert(height == 0 or most_rows <= (height + 1) * block_rows, most_rows)
    r('ZPOPMIN', 'z', set.size)
    assert.same({ 0, {} }, { r:rows(1), r.app:timers() })
  end
  assert(heights[0] and heights[1] and heights[4])
end)

-- ---- Costs ----

describe('a large sorted set', function()
  local r
  setup(function()
    r = connect()
    fill(r, 'z', 1, 20000)
    for first = 1, 20000, 1000 do
      local command = { 'ZADD', 'flat' }
      for i = first, first + 999 do command[#command + 1], command[#command + 2] = 0, 100000 + i .. (i % 2 == 0 and LONG or '') end
      r:finish(command)
    end
    r('ZUNIONSTORE', 'stored', 1, 'z')
  end)

  it('answers from a few hundred rows', function()
    for _, case in ipairs {
      { 9999, 'ZRANK', 'z', 'm10000' },
      { 10000, 'ZREVRANK', 'stored', 'm10000' },
      { { 'm9001', 'm9002' }, 'ZRANGE', 'z', 9000, 9001 },
      { 15000, 'ZCOUNT', 'z', '(2000', 17000 },
      { { 'm8000' }, 'ZREVRANGEBYSCORE', 'z', 18000, 5, 'LIMIT', 10000, 1 },
      { 15000, 'ZLEXCOUNT', 'flat', '(102000' .. LONG, '[117000' .. LONG },
      { { '112001' }, 'ZRANGEBYLEX', 'flat', '[102001', '+', 'LIMIT', 10000, 1 },
      { 2, 'ZREMRANGEBYRANK', 'flat', 9000, 9001 },
    } do
      local _, read = cost(r, function() assert.same(case[1], r(unpack(case, 2))) end, true)
      assert(read < 400, case[2] .. ' reads ' .. read)
    end
  end)

  it('gives every member the same chance', function()
    local low = 0
    for _ = 1, 600 do low = low + (#r('ZRANDMEMBER', 'z') <= #'m9999' and 1 or 0) end
    assert.near(300, low, 50)
  end)

  it('writes few rows for its counts', function()
    math.randomseed(SEED)
    local written = cost(r, function()
      for _ = 1, 2000 do r('ZADD', 'z', random() * 20000, 'm' .. random(20000)) end
    end)
    assert(written > 2000 * 4 and written < 2000 * 4.2, written)
    assert.equal(2, (check_tree(r, 'z')))
  end)
end)

it('a small sorted set has no counts, also if it has been large', function()
  local r = connect()
  fill(r, 'z', 1, 256)
  assert.equal(1 + 2 * 256, r:rows())
  fill(r, 'z', 257, 257)
  assert.equal(2 + 2 * 257, r:rows())
  r('ZPOPMAX', 'z', 129)
  assert.equal(1 + 2 * 128, r:rows())
end)

it('large members make short blocks', function()
  local r = connect()
  fill(r, 'z', 1, 300)
  for i = 301, 500 do fill(r, 'z', i, i, ('x'):rep(50000)) end
  r('ZRANGESTORE', 'y', 'z', 0, -1)
  assert(select(3, check_tree(r, 'z')) < 300000 and select(3, check_tree(r, 'y')) < 300000)
end)

-- ---- Sets from before release 0.5 ----

-- What they wrote for ZADD z 1 a -2.5 b 3 c, with G for the generation. Such rows must stay readable: never change them.
local A, B, C = '\191\240\0\0\0\0\0\0', '?\251\255\255\255\255\255\255', '\192\8\0\0\0\0\0\0'
local OLD_ROWS = {
  ['z\0\0'] = '\255zG 0 3 \0\9' .. B .. 'b' .. C .. 'c',
  ['z\0\0G:ma'] = A, ['z\0\0G:s' .. A .. 'a'] = '',
  ['z\0\0G:mb'] = B, ['z\0\0G:s' .. B .. 'b'] = '',
  ['z\0\0G:mc'] = C, ['z\0\0G:s' .. C .. 'c'] = '',
}

it('make_old() gives the rows of an early release', function()
  local r, rows = connect { block_rows = 2 }, {}
  r('ZADD', 'z', 1, 'a', -2.5, 'b', 3, 'c')
  assert(check_tree(r, 'z') > 0)
  make_old(r, 'z')
  local generation = r.app:get('z\0\0'):match '^.z(%x+)'
  for row, value in pairs(r.app:keys()) do rows[row:gsub(generation, 'G')] = value:gsub(generation, 'G') end
  assert.same(OLD_ROWS, rows)
end)

describe('an old sorted set', function()
  local old, r
  setup(function()
    old = connect { block_rows = 16 }
    fill(old, 'z', 1, 3000)
    make_old(old, 'z')
  end)
  before_each(function() r = moved(old, { block_rows = 16 }) end)

  local function is_cut(key) return (select(2, check_tree(r, key)) or math.huge) <= 16 end

  it('is converted in the background if it is only read, which WATCH does not notice', function()
    r('WATCH', 'z')
    local watched = r.more.watch
    assert.equal(2, r('ZREVRANK', 'z', 'm2998'))
    assert.is_false(is_cut 'z')
    r.app:run(5)
    assert.same({ true, {}, { 1499 } }, { is_cut 'z', r.app:timers(), r:exec(watched, { 'ZRANK', 'z', 'm1500' }) })
  end)

  it('is converted if only scripts read it, or if it is only written', function()
    assert.equal(1499, r('EVAL_RO', "return redis.call('ZRANK', 'z', 'm1500')", 0))
    r.app:run(5)
    assert.is_true(is_cut 'z')
    r = moved(old, { block_rows = 16 })
    r('ZREM', 'z', 'm7')
    r.app:run(5)
    assert.is_true(is_cut 'z')
  end)

  it('answers a read-only procedure, which cannot begin that', function()
    r.app:push { ['procedures/rank.lua'] = "return { read_only = true, run = function() return redis.call('ZRANK', 'z', 'm900') end }" }
    assert.same({ 899, {} }, { r.app:call 'rank', r.app:timers() })
  end)

  it('answers without a write while the disk is full', function()
    r = moved(old, { block_rows = 16, is_disk_full = true })
    assert.equal(0, (cost(r, function() assert.equal(1499, r('ZRANK', 'z', 'm1500')) end)))
  end)

  it('is converted by a command that would else count very many rows', function()
    for _, case in ipairs {
      { 1499, 'ZRANK', 'z', 'm1500' }, { { 'm1501' }, 'ZRANGE', 'z', 1500, 1500 }, { 2998, 'ZCOUNT', 'z', 2, 2999 },
    } do
      r = moved(old, { block_rows = 16 })
      assert.same({ case[1], true }, { r(unpack(case, 2)), is_cut 'z' })
    end
  end)

  it('is copied in steps while it is converted', function()
    local large = connect { block_rows = 16 }
    fill(large, 'z', 1, 7000)
    make_old(large, 'z')
    r = moved(large, { block_rows = 16 })
    r('ZRANK', 'z', 'm1')
    r.app:run(0.02)
    r = moved(r, { has_small_calls = true, block_rows = 16 })
    local reply, command = nil, { 'COPY', 'z', 'y' }
    while not reply do
      reply, command = r:step(command)
      r.app:call('.redis', 'count', 'z\0\0', r.app:get('z\0\0'):match '^.z(%x+)')
    end
    assert(reply == 1 and r.calls > 2 and check_tree(r, 'y') == 0)
    r = moved(r, { block_rows = 16 })
    r('RENAME', 'z', 'x')
    r.app:run(5)
    assert.same({ true, 3499, true }, { is_cut 'x', r('ZRANK', 'y', 'm3500'), is_cut 'y' })
  end)
end)
