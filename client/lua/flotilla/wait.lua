-- Long waits that Ctrl-C can end.
local ffi = require 'ffi'

ffi.cdef 'int flotilla_clock_gettime(int clock, long ret[2]) asm("clock_gettime");'

local SLICE_MS, CLOCK_MONOTONIC = 250, 1

---@return number
local function now_ms()
  local time = ffi.new 'long[2]' ---@type any
  ffi.C.flotilla_clock_gettime(CLOCK_MONOTONIC, time)
  return tonumber(time[0]) * 1e3 + tonumber(time[1]) / 1e6
end

--- Calls `wait` with short times until it returns true. Ctrl-C takes effect only between two C calls, and not in
--- compiled code.
---@param total_ms integer? nil: no limit
---@param wait fun(ms: integer): boolean
local function wait_in_slices(total_ms, wait)
  local left = total_ms or math.huge
  local ends = left > SLICE_MS and now_ms() + left or 0 -- in an outage, a call takes much longer than its slice
  while not wait(math.min(left, SLICE_MS)) and left > SLICE_MS do
    left = math.ceil(ends - now_ms())
    if left <= 0 then return end
  end
end
jit.off(wait_in_slices)

return wait_in_slices
