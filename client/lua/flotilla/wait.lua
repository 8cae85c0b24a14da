-- Long waits that Ctrl-C can end.
local SLICE_MS = 250

--- Calls `wait` with short times until it returns true. Ctrl-C takes effect only between two C calls, and not in
--- compiled code.
---@param total_ms integer? nil: no limit
---@param wait fun(ms: integer): boolean
local function wait_in_slices(total_ms, wait)
  local left = total_ms or math.huge
  repeat
    local ms = math.min(left, SLICE_MS)
    left = left - ms
  until wait(ms) or left == 0
end
jit.off(wait_in_slices)

return wait_in_slices
