-- The loads of bench/replay.sh.
--
--   luajit bench/replay.lua day HOURS      prints a made-up capture
--   luajit bench/replay.lua load MINUTES   sends requests to $FLOTILLA_ENDPOINT
local ffi = require 'ffi'
ffi.cdef 'int usleep(unsigned microseconds);'

local TENANTS, HOT_TENANTS, HOT_SHARE, SHIFT_SECONDS = 20, 2, 0.7, 240
local READS, WRITES, VALUE = 120, 30, ('v'):rep(1000) -- per second

local commands = {}

--- All regions have load in a daily rhythm. Twenty have twenty times as much, and other ones each hour.
---@param hours number
function commands.day(hours)
  local function load(n, minute)
    local is_hot = (n * n + 37 * n * math.floor(minute / 60)) % 997 < 20
    local rate = (is_hot and 400 or 20) * (1.5 + math.sin(minute / 1440 * 2 * math.pi)) * (0.95 + math.random() / 10)
    return { reads_per_s = rate, writes_per_s = rate / 5, is_hot = is_hot, zone = string.char(97 + n % 3) }
  end
  local function state(id, minute) return id == 4 and minute >= 600 and minute < 630 and 'down' or 'up' end
  io.write(require 'spec.sim.made_up_day' { stores = 9, joiners = 1, regions = 1000, minutes = 60 * hours, load = load, state = state })
end

--- Most requests go to a few tenants, which change every few minutes. Writes add keys.
---@param minutes number
function commands.load(minutes)
  local db = assert(require('flotilla').open { endpoint = os.getenv 'FLOTILLA_ENDPOINT' })
  local queue, began, hot, failed = assert(db:queue()), os.time(), {}, 0
  local function key()
    local tenant = math.random() < HOT_SHARE and hot[math.random(#hot)] or math.random(TENANTS)
    return ('tenant%02d/%08x'):format(tenant, math.random(2 ^ 32) - 1)
  end
  for second = 0, 60 * minutes - 1 do
    for i = 1, second % SHIFT_SECONDS == 0 and HOT_TENANTS or 0 do hot[i] = math.random(TENANTS) end
    for _ = 1, READS do assert(queue:get(key())) end
    for _ = 1, WRITES do assert(queue:put(key(), VALUE)) end
    for done in queue:each() do failed = failed + (done.err and 1 or 0) end
    while os.time() <= began + second do ffi.C.usleep(50000) end
  end
  print(('%d requests have failed'):format(failed))
end

math.randomseed(tonumber(os.getenv 'SEED') or 1)
commands[arg[1]](assert(tonumber(arg[2])))
