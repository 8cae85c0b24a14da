-- flotilla: app/dates.lua
-- Dates of the Gregorian calendar, from the year 0 to 9999. A time is in milliseconds since 1970, like tx.now.
-- Dates are in UTC, unless a function gets an `offset`: the minutes by which the local time is ahead of that.
local dates = {}

---@class flotilla.Date
---@field year integer
---@field month? integer    1 to 12
---@field day? integer      from 1
---@field hour? integer
---@field minute? integer
---@field second? integer
---@field ms? integer
---@field weekday? integer  1 is Monday, 7 is Sunday. Only in results

local floor = math.floor
local MINUTE, HOUR, DAY = 60000, 3600000, 86400000
local DAYS_BEFORE = { 0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334 } -- each month, without a leap day
local LENGTHS = { ms = 1, second = 1000, minute = MINUTE, hour = HOUR, day = DAY, week = 7 * DAY }
local MONTHS = { month = 1, year = 12 }
local FIELDS = { year = true, month = true, day = true, hour = true, minute = true, second = true, ms = true, weekday = true }
local TIME_MIN, TIME_MAX = -62167219200000, 253402300799999

---@param x any
---@param what string
---@param min integer
---@param max integer
---@return integer
local function whole(x, what, min, max)
  if type(x) == 'number' and x % 1 == 0 and x >= min and x <= max then return x end
  error(('dates: %s must be a whole number from %.0f to %.0f, not %s'):format(
    what, min, max, type(x) == 'number' and native.quote(tostring(x)) or x == nil and 'nil' or 'a ' .. type(x)), 0)
end

---@param offset integer?
---@return integer ms
local function shift_of(offset) return whole(offset or 0, 'an offset in minutes', -1439, 1439) * MINUTE end

-- Returns the days from 1970 to the first day of a month. A month beyond 1 to 12 is in another year.
---@param year integer
---@param month integer
---@return integer
local function first_day(year, month)
  year, month = year + floor((month - 1) / 12), (month - 1) % 12 + 1
  local last = month > 2 and year or year - 1 -- the last year whose February is over
  local leap_days = floor(last / 4) - floor(last / 100) + floor(last / 400) - 477 -- so many were before 1970
  return (year - 1970) * 365 + leap_days + DAYS_BEFORE[month]
end

---@param year integer
---@param month integer
---@return integer
local function days_in(year, month) return first_day(year, month + 1) - first_day(year, month) end

--- Returns the date of a time.
---@param time integer
---@param offset? integer
---@return flotilla.Date
function dates.fields(time, offset)
  time = whole(whole(time, 'a time', TIME_MIN, TIME_MAX) + shift_of(offset), 'a local time', TIME_MIN, TIME_MAX)
  local days, ms = floor(time / DAY), time % DAY
  local months = floor(days / (365.2425 / 12)) + 1 -- since 1970; at most two too many
  while first_day(1970, months + 1) > days do months = months - 1 end
  return {
    year = 1970 + floor(months / 12), month = months % 12 + 1, day = days - first_day(1970, months + 1) + 1,
    hour = floor(ms / HOUR), minute = floor(ms / MINUTE) % 60, second = floor(ms / 1000) % 60, ms = ms % 1000,
    weekday = (days + 3) % 7 + 1,
  }
end

--- Returns the time of a date. Fields that it lacks have their lowest value.
---@param date flotilla.Date
---@param offset? integer
---@return integer
function dates.time(date, offset)
  if type(date) ~= 'table' then error('dates.time takes a table such as { year = 2026, month = 3 }; dates.parse reads a text', 0) end
  for field in pairs(date) do
    if not FIELDS[field] then error(('dates: a date has no %s, only year, month, day, hour, minute, second and ms'):format(field), 0) end
  end
  local year, month = whole(date.year, 'the year', 0, 9999), whole(date.month or 1, 'the month', 1, 12)
  local days = first_day(year, month) + whole(date.day or 1, 'the day', 1, days_in(year, month)) - 1
  return days * DAY + whole(date.hour or 0, 'the hour', 0, 23) * HOUR + whole(date.minute or 0, 'the minute', 0, 59) * MINUTE +
    whole(date.second or 0, 'the second', 0, 59) * 1000 + whole(date.ms or 0, 'ms', 0, 999) - shift_of(offset)
end

--- Returns a time as in RFC 3339: 2026-03-01T09:30:00.000Z. Its first 10 characters are the day, and the first 7 the month.
---@param time integer
---@param offset? integer
---@return string
function dates.format(time, offset)
  local d, minutes = dates.fields(time, offset), math.abs(offset or 0)
  local zone = minutes == 0 and 'Z' or ('%s%02d:%02d'):format(offset == minutes and '+' or '-', floor(minutes / 60), minutes % 60)
  return ('%04d-%02d-%02dT%02d:%02d:%02d.%03d%s'):format(d.year, d.month, d.day, d.hour, d.minute, d.second, d.ms, zone)
end

-- Reads what follows the day in a text, into `date`.
---@param text string
---@param date flotilla.Date
---@param offset integer?
---@return integer? offset  that of the text, if it has one; nil: the text is no time of day
local function read_time_of_day(text, date, offset)
  local clock, zone = text:match '^[Tt ]([%d:.]+)(.*)$'
  if not clock then return nil end
  local hour, minute, rest = clock:match '^(%d%d):(%d%d)(.*)$'
  if not hour then return nil end
  local second, fraction = rest:match '^:(%d%d)%.(%d+)$'
  second = second or rest:match '^:(%d%d)$'
  if not second and rest ~= '' then return nil end
  date.hour, date.minute, date.second = tonumber(hour), tonumber(minute), tonumber(second or 0)
  date.ms = tonumber(((fraction or '') .. '000'):sub(1, 3))
  if zone == '' then return offset or 0 end
  if zone == 'Z' or zone == 'z' then return 0 end
  local sign, hours, minutes = zone:match '^([+-])(%d%d):([0-5]%d)$'
  return sign and (sign == '+' and 1 or -1) * (hours * 60 + minutes)
end

--- Reads a text such as 2026-03-01, 2026-03-01 09:30 or 2026-03-01T09:30:00.250+01:00.
---@param text string
---@param offset? integer  for a text that has none
---@return integer? time
---@return string? why  it is no date
function dates.parse(text, offset)
  shift_of(offset)
  local year, month, day, rest = (type(text) == 'string' and #text <= 64 and text or ''):match '^(%d%d%d%d)%-(%d%d)%-(%d%d)(.*)$'
  local date = year and { year = tonumber(year), month = tonumber(month), day = tonumber(day) }
  local its_offset = date and (rest == '' and (offset or 0) or read_time_of_day(rest, date, offset))
  if not its_offset then return nil, 'dates: a date is written as 2026-03-01, or 2026-03-01T09:30:00Z' end
  local is_valid, time = pcall(dates.time, date, its_offset)
  if not is_valid then return nil, tostring(time) end
  if time < TIME_MIN or time > TIME_MAX then return nil, 'dates: in UTC the year must be from 0 to 9999' end
  return time
end

---@alias flotilla.DateUnit 'ms'|'second'|'minute'|'hour'|'day'|'week'|'month'|'year'

---@param unit any
local function check_unit(unit)
  if LENGTHS[unit] or MONTHS[unit] then return end
  error(("dates: a unit is 'ms', 'second', 'minute', 'hour', 'day', 'week', 'month' or 'year', not %s"):format(
    native.quote(tostring(unit))), 0)
end

--- Returns the beginning of the unit that has this time. A week begins on Monday.
---@param time integer
---@param unit flotilla.DateUnit
---@param offset? integer
---@return integer
function dates.start_of(time, unit, offset)
  check_unit(unit)
  local date = dates.fields(time, offset)
  if MONTHS[unit] then return dates.time({ year = date.year, month = unit == 'month' and date.month or 1 }, offset) end
  return time - (time + shift_of(offset) + 3 * DAY) % LENGTHS[unit] -- 1970 began three days after a Monday
end

--- Returns the time `count` units later. A day that its month lacks becomes the last one: 31 January, 28 February.
---@param time integer
---@param count integer  may be negative
---@param unit flotilla.DateUnit
---@param offset? integer
---@return integer
function dates.add(time, count, unit, offset)
  check_unit(unit)
  local date = dates.fields(time, offset)
  whole(count, 'the count', -2 ^ 53, 2 ^ 53)
  if LENGTHS[unit] then return whole(time + count * LENGTHS[unit], 'the result', TIME_MIN, TIME_MAX) end
  local months = whole(date.year * 12 + date.month - 1 + count * MONTHS[unit], 'the result in months', 0, 9999 * 12 + 11)
  date.year, date.month = floor(months / 12), months % 12 + 1
  date.day = math.min(date.day, days_in(date.year, date.month))
  return dates.time(date, offset)
end

return dates
