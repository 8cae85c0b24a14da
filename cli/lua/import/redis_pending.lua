-- The pending entries of consumer groups in `flotilla redis import`. A row of XPENDING is: id, consumer, idle time, deliveries.
--
-- XNACK of Redis 8.8 leaves an entry without a consumer and with the idle time -1, so that anyone may claim it at once. Its copy
-- belongs to a consumer with an empty name, and has been idle for decades. XNACK FATAL also sets the deliveries to 2^63 - 1.

local pending = {}

local RELEASED_IDLE_MS = '1000000000000'
local DELIVERIES_MAX = '999999999999999' -- Flotilla's counters end at 2^53
local IDLE_TOLERANCE_MS = 1000

local function idle_ms(row) return row[2] == '' and row[3] == '-1' and RELEASED_IDLE_MS or row[3] end
local function deliveries(row) return #row[4] > #DELIVERIES_MAX and DELIVERIES_MAX or row[4] end

--- Returns the command that copies a row of the source.
---@param key string
---@param group string
---@param row string[]
---@return kv.RedisWords
function pending.claim(key, group, row)
  return { 'XCLAIM', key, group, row[2], 0, row[1], 'IDLE', idle_ms(row), 'RETRYCOUNT', deliveries(row), 'FORCE', 'JUSTID' }
end

--- Compares two rows, except for their idle times.
---@param want string[]
---@param have string[]
---@return boolean
function pending.is_same(want, have) return want[2] == have[2] and deliveries(want) == deliveries(have) end

--- Returns true if the source has delivered the entry again since it was copied.
---@param want string[]
---@param have string[]
---@return boolean
function pending.is_claimed_since(want, have) return idle_ms(want) + IDLE_TOLERANCE_MS < tonumber(have[3]) end

return pending
