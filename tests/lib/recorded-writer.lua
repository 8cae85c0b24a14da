-- Writes new keys and records which writes were acknowledged; later checks that these keys are there.
--
--   luajit tests/lib/recorded-writer.lua write ENDPOINTS PREFIX... >ACKNOWLEDGED     writes until it is killed
--   luajit tests/lib/recorded-writer.lua fill ENDPOINTS PREFIX... >ACKNOWLEDGED      writes 512 KiB for each prefix
--   luajit tests/lib/recorded-writer.lua check ENDPOINTS <ACKNOWLEDGED
--
-- ACKNOWLEDGED has one key a line. Each key begins with one of the prefixes and is written once. Its value follows from
-- the key, so `check` also examines the rows of writes without an answer. A failure ends the program with exit code 1.
package.path = arg[0]:gsub('tests/lib/recorded%-writer%.lua$', '') .. 'client/lua/?.lua;' .. package.path
local flotilla = require 'flotilla'

local FILL_ROWS, FILL_VALUE_BYTES = 8, 64 * 1024 -- for each prefix
local WRITES_AT_ONCE, PAUSE_MS = 256, 2 -- the limit is high, because writes to a region that is being merged wait
local command, prefixes = arg[1], { unpack(arg, 3) }
local db = assert(flotilla.open { endpoint = arg[2] })

local function value_of(key)
  return key:find '/fill/' and key:rep(FILL_VALUE_BYTES / #key) or 'value of ' .. key
end

local commands = {}

function commands.fill()
  db:set_exactly_once(true) -- the library repeats such writes, for example after a change of the leader
  for _, prefix in ipairs(prefixes) do
    for i = 1, FILL_ROWS do
      local key = ('%s/fill/%d'):format(prefix, i)
      assert(db:put(key, value_of(key)))
      print(key)
    end
  end
end

function commands.write()
  local queue = assert(db:queue())
  io.stdout:setvbuf 'line'
  for i = 1, math.huge do
    local key = ('%s/%d'):format(prefixes[math.random(#prefixes)], i)
    assert(queue:put(key, value_of(key), key))
    local done = queue:next(queue:pending() < WRITES_AT_ONCE and PAUSE_MS or -1)
    while done do
      if not done.err then print(done.tag) end
      done = queue:next(0)
    end
  end
end

function commands.check()
  local present, count = {}, 0
  for _, row in ipairs(assert(db:scan())) do
    if row.value ~= value_of(row.key) then error(('key %s has a value that was never written'):format(row.key), 0) end
    present[row.key] = true
  end
  for key in io.lines() do
    if not present[key] then error(('the acknowledged write of key %s is lost'):format(key), 0) end
    count = count + 1
  end
  print(('%d acknowledged writes are there'):format(count))
end

assert(commands[command], 'the command is write, fill or check')()
