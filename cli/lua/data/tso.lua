-- flotilla tso: gets unique timestamps from the timestamp oracle.

local cli = require 'cli'
local client = require 'client'

local COUNT_MAX, PER_REQUEST = 1000000, 10000
local PER_MS = 2 ^ 18 -- a timestamp is milliseconds times this, plus a counter

local tso = {}

---@param first any  a timestamp
---@param count integer
---@return table[]
local function rows_from(first, count)
  local rows, time = {}, nil
  for i = 1, count do
    local stamp = first + (i - 1)
    local counter = tonumber(stamp % PER_MS)
    if not time or counter == 0 then
      local ms = tonumber(stamp / PER_MS)
      time = ('%s.%03dZ'):format(cli.time(ms):sub(1, -2), ms % 1000)
    end
    rows[i] = cli.format == 'raw' and stamp or cli.record('stamp time counter', { stamp = stamp, time = time, counter = counter })
  end
  return rows
end

---@param given { count: string? }
function tso.run(given)
  local total = tonumber(cli.number('--count', given.count or '1', COUNT_MAX))
  if total == 0 then cli.usage '--count must be at least 1' end
  local db = client.open()
  cli.stream_rows({}, function()
    for done = 0, total - 1, PER_REQUEST do
      local count = math.min(total - done, PER_REQUEST)
      cli.add_rows(rows_from(client.check(db:tso(count)), count))
    end
  end)
end

return tso
