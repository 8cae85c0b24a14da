-- The Redis load of the simulator (sim/redis), without a cluster: it has every command that writes, its model agrees with
-- lua/redis, and its search rejects what no serial order explains.
local clients = require 'sim.redis.clients'
local draw = require 'sim.redis.draw'
local model = require 'sim.redis.model'
local order = require 'sim.redis.order'
local sim = require 'flotilla.sim'
local connect = require 'spec.sim.redis_client'

local MIXES = tonumber(os.getenv 'MIXES') or 150
local SEED = tonumber(os.getenv 'SEED') or 1

-- Does what the front end does with a request.
local function reply_to(redis, request, watched)
  local args = request.wire[1]
  if request.form == 'multi' then return redis:exec_list(watched, request.commands) end
  if args[1] == 'UNWATCH' then return 'OK' end
  local ok, reply
  while reply == nil do
    ok, reply, args = pcall(redis.step, redis, args)
    redis.session = { timed_out = reply == nil and redis.more.wait_ms ~= nil }
  end
  return not ok and { err = tostring(reply) } or reply
end

-- Runs the rounds of a mix, and returns their operations.
local function run_mix(redis, mix, rounds)
  local operations, watched = {}, {}
  for round = 1, rounds do
    mix.clock = redis.app.ms
    for _, request in ipairs(round < rounds and draw.round(mix) or { draw.dump(mix.keys) }) do
      local name = request.wire[1][1]
      request.reply = reply_to(redis, request, watched)
      request.connection, request.earliest, request.latest = 1, redis.app.ms, redis.app.ms
      request.sent, request.answered = #operations * 1e4, (#operations + 1) * 1e4
      for _, word in ipairs(name == 'WATCH' and redis.more.watch or {}) do watched[#watched + 1] = word end
      if name == 'MULTI' or name == 'UNWATCH' then watched = {} end
      if not draw.is_refusal(request) then
        operations[#operations + 1] = request
        draw.learn(mix, request)
      end
      if math.random(4) == 1 then redis.app:run(math.random(20) / 1000) end
    end
  end
  return operations
end

-- Counts the commands whose replies are neither an error, nor nothing.
local function note_success(counts, request)
  local function note(name, reply)
    local has_failed = type(reply) == 'table' and (reply.err or reply[1] == nil) or tostring(reply):find '^%u+ '
    if reply and reply ~= 0 and not has_failed then counts[name] = (counts[name] or 0) + 1 end
  end
  note(request.wire[1][1], request.reply)
  for i, args in ipairs(request.form ~= 'plain' and request.reply and request.commands or {}) do note(args[1], request.reply[i]) end
end

describe('the Redis load', function()
  it('has every command that writes, and its model agrees with lua/redis', function()
    local redis, has_worked, unknown = connect(), {}, 0
    redis.app = sim.app({ ['procedures/run.lua'] = draw.PROCEDURE }, { mode = 'redis', block_rows = 2 + SEED % 4 })
    math.randomseed(SEED)
    for number = 1, MIXES do
      local mix = draw.mix(':1')
      mix.large_values = number % 10 == 0 and 3 or 0
      local operations = run_mix(redis, mix, 50)
      local exists, why = order.exists { operations }
      assert(exists ~= false, why)
      unknown = unknown + (exists and 0 or 1)
      for _, request in ipairs(operations) do note_success(has_worked, request) end
      redis 'FLUSHDB'
      redis.app:run(1)
      assert.equal('none', redis('FCALL', 'run', 1, 'a', 'rows'))
    end
    assert(unknown <= MIXES / 50, unknown)

    package.loaded['redis.native'] = {} -- only a node has it, and no declaration needs it
    require 'redis.catalog'
    for _, command in ipairs(require('redis.commands').list) do
      local writes = command.is.write or command.is.blocking or command.name == 'eval' or command.name == 'fcall'
        or command.name == 'function'
      assert(has_worked[command.name:upper()] or not writes or command.group == 'unsupported',
        command.name .. ' has never succeeded in the load: declare it in sim/redis')
    end
  end)

  -- Takes for each connection a list of { sent, answered, reply, command ... }.
  local function exists(...)
    return (order.exists(model.map({ ... }, 1, function(connection, number)
      return model.map(connection, 1, function(row)
        return { form = 'plain', connection = number, sent = row[1], answered = row[2], reply = row[3],
          commands = { { unpack(row, 4, table.maxn(row)) } }, earliest = row[1], latest = row[2] }
      end)
    end)))
  end

  it('orders concurrent operations freely, and others by their times', function()
    assert.is_true(exists({ { 1, 4, 2, 'INCR', 'a' } }, { { 2, 3, 1, 'INCR', 'a' } }))
    assert.is_false(exists({ { 1, 2, 2, 'INCR', 'a' } }, { { 3, 4, 1, 'INCR', 'a' } }))
    assert.is_false(exists { { 1, 4, 2, 'INCR', 'a' }, { 1, 4, 1, 'INCR', 'a' } })
  end)

  it('takes an operation without a reply at most once, at any later time', function()
    local lost = { { 1, math.huge, nil, 'INCR', 'a' } }
    assert.is_true(exists(lost, { { 2, 3, false, 'GET', 'a' } }))
    assert.is_true(exists(lost, { { 2, 3, false, 'GET', 'a' }, { 4, 5, '1', 'GET', 'a' } }))
    assert.is_false(exists(lost, { { 2, 3, '2', 'GET', 'a' } }))
  end)

  it('leaves out the middle of a pipeline only if it works in steps, and has no reply', function()
    local function may_skip(request, has_small_steps, reply)
      local c, read = { operations = {} }, draw.plain { 'MGET', 'a', 'b', 'c' }
      local episode = { mix = draw.mix ':1', connections = {}, count = 0 }
      local load = setmetatable({ episode = episode, flushes = {}, suffix = 1, has_small_steps = has_small_steps }, clients)
      request.reply = reply
      for _, each in ipairs { draw.plain { 'SET', 'a', '1' }, request, draw.plain { 'SET', 'c', '2' } } do
        each.sent = 1
        load:record(c, each)
      end
      read.sent, read.answered, read.reply = 2, 3, { '1', false, '2' }
      load:record({ operations = {} }, read)
      return (order.exists(episode.connections))
    end
    local rename = { 'RENAME', 'a', 'b' }
    assert.is_true(may_skip(draw.plain(rename), true))
    assert.is_true(may_skip(draw.plain { 'SUNIONSTORE', 'a', 'd' }, true))
    assert.is_true(may_skip(draw.plain { 'SORT', 'd', 'STORE', 'a' }, true))
    assert.is_false(may_skip(draw.plain(rename), false))
    assert.is_false(may_skip(draw.plain(rename), true, 'OK'))
    assert.is_false(may_skip(draw.multi { rename }, true))
    assert.is_false(may_skip(draw.plain { 'INCR', 'b' }, true))
  end)

  it('finds the id of an XADD without a reply', function()
    local lost = { { 1, math.huge, nil, 'XADD', 's', '*', 'f', 'v' } }
    local function read(at, id) return { at, at + 1, { { id, { 'f', 'v' } } }, 'XRANGE', 's', '-', '+' } end
    assert.is_true(exists(lost, { { 8, 9, 1, 'XLEN', 's' }, read(10, '7-0') }))
    assert.is_false(exists(lost, { read(10, '7-0'), read(12, '8-0') }))
    assert.is_false(exists(lost, { read(10, '7-1') }))
  end)

  it('lets a key expire neither early nor late, and never come back', function()
    local set = { 0, 10, 'OK', 'PSETEX', 'a', '100', 'v' }
    assert.is_false(exists { set, { 20, 99, false, 'GET', 'a' } })
    assert.is_false(exists { set, { 110, 120, 'v', 'GET', 'a' } })
    assert.is_true(exists { set, { 101, 102, 'v', 'GET', 'a' }, { 103, 104, false, 'GET', 'a' } })
    assert.is_false(exists { set, { 101, 102, false, 'GET', 'a' }, { 103, 104, 'v', 'GET', 'a' } })
  end)
end)
