-- A mistake in one command needs neither faults nor other clients to show, only many commands. In a *tour* one connection
-- sends long blocks, which cost the cluster little. Each kind of command that changes a key is also tried once under a WATCH:
--
--   MULTI many commands EXEC      WATCH its key      the command      MULTI EXEC, which must fail
--
-- The tour runs the model to see which commands change a key. That is only a guess; order.lua judges the replies.
local draw = require 'sim.redis.draw'
local front = require 'sim.redis.front'
local model = require 'sim.redis.model'

local tour = {}
local random = math.random

local COMMANDS, BLOCK_MAX = 250, 40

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
---@return fun(): sim.Request[]?
function tour.rounds(mix, was_watched)
  local state, left = model.empty(), mix.is_large and COMMANDS / 5 or COMMANDS
  return function()
    local block = { { 'TIME' } }
    while left > 0 and #block <= (mix.is_large and mix.block_max or BLOCK_MAX) do
      local args = draw.command(mix, mix.forms[random(#mix.forms)])
      local after, changed = guess(mix, state, args)
      left, state = left - 1, after
      if changed[1] and not was_watched[args[1]] then
        was_watched[args[1]] = true
        return { draw.multi(block), draw.plain { 'WATCH', changed[random(#changed)] }, draw.plain(args), draw.multi { front.command(mix) } }
      end
      block[#block + 1] = args
    end
    return block[2] and { draw.multi(block) }
  end
end

return tour
