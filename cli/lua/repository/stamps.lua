-- Stamps, and the times that they stand for. A stamp is a u64: milliseconds since 1970, and a counter of 16 bits.
--
-- A wrong clock can leave the stamps in the future, where they stand still or run ahead. So a span has the time of both its ends.

local stamps = { PER_MS = 65536 }

---@class repository.Span  the stamps above `from`, up to `to`
---@field from any
---@field to any
---@field from_ms number
---@field to_ms number

---@param n any  a u64
---@return number  rounded
local function number_of(n) return tonumber(tostring(n)) or 0 end
stamps.number_of = number_of

---@param n number
---@return any
local function u64_of(n) return u64(('%.0f'):format(n)) end

---@param stamp any
---@return number
function stamps.ms_of(stamp) return number_of(stamp - stamp % stamps.PER_MS) / stamps.PER_MS end

--- Returns the first stamp of a millisecond.
---@param ms number
---@return any
function stamps.of_ms(ms) return u64_of(math.floor(ms) * stamps.PER_MS) end

--- Returns 20 digits, which sort like the stamps.
---@param stamp any
---@return string
function stamps.text(stamp) return ('0'):rep(20 - #tostring(stamp)) .. tostring(stamp) end

--- Returns true if stamps.text() may have printed these digits.
---@param digits string?
---@return boolean
function stamps.is_text(digits) return digits ~= nil and #digits == 20 and digits < '18446744073709551616' end

---@param span repository.Span
---@return boolean
local function keeps_pace(span) return math.abs(stamps.ms_of(span.to) - stamps.ms_of(span.from) - (span.to_ms - span.from_ms)) <= 1 end

--- Returns the time of a stamp in the span.
---@param span repository.Span
---@param stamp any
---@return number ms
function stamps.time_at(span, stamp)
  if stamp == span.to or span.to_ms < span.from_ms then return span.to_ms end
  if keeps_pace(span) then return math.min(span.from_ms + stamps.ms_of(stamp) - stamps.ms_of(span.from), span.to_ms) end
  return span.from_ms + math.floor((span.to_ms - span.from_ms) * number_of(stamp - span.from) / number_of(span.to - span.from))
end

--- Returns the last stamp of a millisecond in the span.
---@param span repository.Span
---@param ms number
---@return any
function stamps.at_time(span, ms)
  if ms >= span.to_ms then return span.to end
  local stamp = keeps_pace(span) and u64_of((stamps.ms_of(span.from) + ms - span.from_ms + 1) * stamps.PER_MS) - 1
    or span.from + u64_of(math.floor(number_of(span.to - span.from) * (ms - span.from_ms) / (span.to_ms - span.from_ms)))
  return stamp < span.to and stamp or span.to
end

--- Returns the beginning of a span, of at most so many stamps.
---@param span repository.Span
---@param count number
---@return repository.Span
function stamps.cut(span, count)
  if number_of(span.to - span.from) <= count then return span end
  local to = span.from + u64_of(math.max(math.floor(count), 1))
  return { from = span.from, from_ms = span.from_ms, to = to, to_ms = stamps.time_at(span, to) }
end

return stamps
