-- A mistake in one command needs neither faults nor other clients to show, only many commands. In a *tour* one connection
-- sends long blocks, which cost the cluster little. Each kind of command that changes a key is also tried once under a WATCH:
--
--   MULTI many commands EXEC      WATCH its key      the command      MULTI EXEC, which must fail
--
-- The tour runs the model to see which commands change a key, and reads that key next. That is only a guess;
-- order.lua judges the replies.
local draw = require 'sim.redis.draw'
local front = require 'sim.redis.front'
local model = require 'sim.redis.model'

local tour = {}
local random = math.random

local COMMANDS, BLOCK_MAX = 250, 40

-- For each type: commands that fill the key K, and those that read it. The first of these shows all elements.
local FILLS = {
  string = { 'SET K $value' },
  hash = { 'HSET K $member $value {$member $value}' },
  list = { 'RPUSH K $member $item $member {$item}', 'LINSERT K BEFORE $member $item' },
  set = { 'SADD K $member {$member}' },
  zset = { 'ZADD K $score $member $score $member {$score $member}' },
  stream = { 'XADD K $new f $value', 'XADD K $new f $value', 'XGROUP CREATE K g 0' },
}
local READS = {
  string = { 'GET K', 'STRLEN K' },
  hash = { 'HGETALL K', 'HLEN K', 'HPEXPIRETIME K FIELDS 3 $member $member $member' },
  list = { 'LRANGE K 0 -1', 'LRANGE K $index $index', 'LRANGE K $index -1', 'LINDEX K $index' },
  set = { 'SMEMBERS K', 'SCARD K' },
  zset = { 'ZRANGE K 0 -1 WITHSCORES', 'ZRANGE K $index $index', 'ZRANK K $member' },
  stream = { 'XRANGE K - +', 'XINFO STREAM K FULL COUNT 0', 'XPENDING K g - + 100' },
}

---@param mix sim.Mix
---@param form string
---@param key string
---@return string[]
local function on_key(mix, form, key)
  return model.map(draw.command(mix, form), 1, function(word) return word == 'K' and key or word end)
end

--- Returns the next commands. Commands on absent keys test little, so these are soon filled, and often get an expiry.
---@param mix sim.Mix
---@param state sim.State
---@return string[][]
local function draw_commands(mix, state)
  local types = model.sorted_keys(mix.by_type)
  local type = types[random(#types)]
  local key = mix.by_type[type][random(#mix.by_type[type])]
  if not state.entries[key] and random(3) == 1 then return model.map(FILLS[type], 1, function(form) return on_key(mix, form, key) end) end
  if state.entries[key] and not state.entries[key].expires and random(12) == 1 then
    return { { 'PEXPIREAT', key, ('%d'):format(mix.clock + random(1e8, 2e8)) } }
  end
  return { draw.command(mix, mix.forms[random(#mix.forms)]) }
end

---@param mix sim.Mix
---@param key string
---@param entry sim.Entry? that it probably has
---@param reads string[][] to which the commands are added
local function read_back(mix, key, entry, reads)
  local forms = entry and READS[entry.type]
  reads[#reads + 1] = { 'PEXPIRETIME', key }
  reads[#reads + 1] = forms and on_key(mix, forms[random(2) == 1 and 1 or random(2, #forms)], key)
end

--- Returns a state that may follow a command, and the keys that differ in it.
---@param mix sim.Mix
---@param state sim.State
---@param args string[]
---@return sim.State
---@return string[]
local function guess(mix, state, args)
  local operation = draw.multi { args }
  operation.earliest, operation.latest = mix.clock, mix.clock
  local ok, after = pcall(model.outcomes(state, operation))
  if not ok and after ~= model.UNKNOWN then error(after, 0) end
  after = ok and after or state
  model.id(after)
  return after, model.map(mix.keys, 1, function(key)
    return (after.entries[key] or {}).id ~= (state.entries[key] or {}).id and key or nil
  end)
end

--- Iterates over the rounds of a tour.
---@param mix sim.Mix whose keys are absent
---@param was_watched table<string, boolean> by the names of commands; the tour adds to it
---@param takes_steps fun(request: sim.Request): boolean true if the command would work in steps, which it cannot in a block
---@return fun(): sim.Request[]?
function tour.rounds(mix, was_watched, takes_steps)
  local state, left = model.empty(), mix.is_large and COMMANDS / 5 or COMMANDS
  local planned, reads = {}, {}
  return function()
    local block = { { 'TIME' } }
    while left > 0 and #block <= (mix.is_large and mix.block_max or BLOCK_MAX) do
      local args, changed = table.remove(reads), {}
      if not args then
        planned = planned[1] and planned or draw_commands(mix, state)
        args, left = table.remove(planned, 1), left - 1
        state, changed = guess(mix, state, args)
      end
      for _, key in ipairs(changed) do read_back(mix, key, state.entries[key], reads) end
      if changed[1] and not was_watched[args[1]] then
        was_watched[args[1]] = true
        return { draw.multi(block), draw.plain { 'WATCH', changed[random(#changed)] }, draw.plain(args), draw.multi { front.command(mix) } }
      end
      if changed[1] and takes_steps(draw.plain(args)) then return { draw.multi(block), draw.plain(args) } end
      block[#block + 1] = args
    end
    return block[2] and { draw.multi(block) }
  end
end

return tour
