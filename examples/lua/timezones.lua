-- Reads the time zone database of this machine (Debian's package tzdata, in the public domain) and returns its content
-- as statements: countries, zones, and each standard offset from UTC that a zone has had, with its first date.
--
--   for _, s in ipairs(require('timezones').read()) do print(s.subject, s.predicate, s.object, s.valid_from_ms) end
--
-- The formats are described in `man zic` and in the heads of the files.

local M = {}

-- Returns an iterator over the lines of a file, without blank lines and comments.
local function lines_of(path)
  local file = assert(io.open(path))
  return function()
    local line = file:read '*l'
    while line and (line == '' or line:sub(1, 1) == '#') do line = file:read '*l' end
    if not line then file:close() end
    return line
  end
end

local function words(text)
  local found = {}
  for word in text:gmatch '%S+' do found[#found + 1] = word end
  return unpack(found)
end

-- ---- Times, in seconds since 1970 -----------------------------------------------------------------------------------

local DAY = 86400

-- Returns the number of days from 1970-01-01 to a date of the Gregorian calendar.
local function days(year, month, day)
  -- Counts years from March, so that a leap day is the last day of its year. (153 * month - 457) / 5 is the number of
  -- days from March 1 to the first of `month`. Subtracting 719469 makes 1970-01-01 day 0.
  if month <= 2 then year, month = year - 1, month + 12 end
  return 365 * year + math.floor(year / 4) - math.floor(year / 100) + math.floor(year / 400)
    + math.floor((153 * month - 457) / 5) + day - 719469
end

-- Returns the index of the name that begins with `prefix`. The files shorten names.
local function index_of(names, prefix)
  for i, name in ipairs(names) do
    if name:sub(1, #prefix) == prefix then return i end
  end
  error('unknown month or weekday: ' .. prefix)
end

local MONTHS = { 'January', 'February', 'March', 'April', 'May', 'June', 'July', 'August', 'September', 'October', 'November', 'December' }
local WEEKDAYS = { 'Thursday', 'Friday', 'Saturday', 'Sunday', 'Monday', 'Tuesday', 'Wednesday' } -- 1970 began with a Thursday

-- Returns the number of days from 1970-01-01 to a day of a month. `text`: the day, as the files write it: 14, lastSu
-- (the last Sunday), Su>=8 (the first Sunday from the 8th on) or Sa<=30 (the last Saturday up to the 30th).
local function day_of(year, month, text)
  if text:match '^%d+$' then return days(year, month, tonumber(text)) end
  local weekday, sign, number = text:match '^(%a+)([<>])=(%d+)$'
  -- WEEKDAYS begins with the weekday of day 0, so day d falls on `weekday` if d % 7 == weekday.
  weekday = index_of(WEEKDAYS, weekday or text:match '^last(%a+)$') - 1
  local limit = number and days(year, month, tonumber(number)) or days(year, month + 1, 1) - 1
  if sign == '>' then return limit + (weekday - limit) % 7 end
  return limit - (limit - weekday) % 7
end

-- Reads a time such as 1:30, -0:25:21, 2s or 0u. Returns its seconds, and the letter after it, which names a clock: 's'
-- is standard time, 'u' is UTC, and no letter ('') is local time.
local function read_time(text)
  local sign, hours, minutes, seconds, clock = text:match '^(%-?)(%d*):?(%d*):?(%d*)([su]?)$'
  local total = (tonumber(hours) or 0) * 3600 + (tonumber(minutes) or 0) * 60 + (tonumber(seconds) or 0)
  return sign == '-' and -total or total, clock
end

-- Converts a result of moment() to seconds since 1970 in UTC. `offset`: the zone's standard offset from UTC; `save`:
-- the seconds that summer time adds at this moment.
local function utc(moment, offset, save)
  if moment.clock == 'u' then return moment.at end
  return moment.at - offset - (moment.clock == 's' and 0 or save)
end

-- Returns { at, clock }. `at`: the date and time as seconds since 1970, not yet converted to UTC. `clock`: whether that
-- is standard time ('s'), UTC ('u') or local time (''). The month, the day and the time may be nil.
local function moment(year, month, day, time)
  local seconds, clock = read_time(time or '0')
  return { at = day_of(tonumber(year), index_of(MONTHS, month or 'January'), day or '1') * DAY + seconds, clock = clock }
end

-- ---- tzdata.zi ------------------------------------------------------------------------------------------------------

-- Returns how many seconds summer time adds just before the moment `ends`. `rule`: all changes of summer time, in
-- order; `offset`: the zone's standard offset from UTC.
local function save_at(rule, ends, offset)
  local save = 0
  for _, change in ipairs(rule) do
    if utc(change, offset, save) >= utc(ends, offset, save) then break end
    save = change.save
  end
  return save
end

-- Reads a line R NAME FROM TO - MONTH DAY TIME SAVE LETTER: in each year from FROM to TO, summer time begins or ends at
-- MONTH DAY TIME, and adds SAVE from then on. TO may also be "only" (the year FROM) or "maximum" (read as 2037), and
-- the files shorten these words.
local function add_rule(rules, line)
  local name, from, to, month, day, time, save = line:match '^R (%S+) (%S+) (%S+) %S+ (%S+) (%S+) (%S+) (%S+)'
  local last_year = ('only'):sub(1, #to) == to and from or ('maximum'):sub(1, #to) == to and 2037 or to
  rules[name] = rules[name] or {}
  for year = tonumber(from), tonumber(last_year) do
    local change = moment(year, month, day, time)
    change.save = read_time(save)
    table.insert(rules[name], change)
  end
end

-- Returns for each zone its standard offsets from UTC: a list of { offset, since }. The first one has no `since`.
local function read_offsets(path)
  local rules, zones, zone = {}, {}, nil
  for line in lines_of(path) do
    local kind = line:match '^([RLZ]) '
    if kind == 'R' then add_rule(rules, line) end
    if kind == 'Z' then
      zone = {}
      zones[line:match '^Z (%S+)'] = zone
    end
    -- A zone begins with the line Z NAME OFFSET RULE FORMAT [UNTIL]. Further lines of the zone have no "Z NAME". The
    -- offset of each line is valid from the UNTIL of the line before it. RULE says what summer time adds: the name of R
    -- lines, a fixed time such as 1:00, or "-" for nothing.
    if kind == 'Z' or not kind then
      local offset, rule, until_ = line:gsub('^Z %S+ ', ''):match '^(%S+) (%S+) %S+ ?(.*)$'
      zone[#zone + 1] = { offset = read_time(offset), rule = rule, until_ = until_ }
    end
  end
  for _, changes in pairs(rules) do table.sort(changes, function(a, b) return a.at < b.at end) end
  -- Each line of a zone is an era. Keeps only the eras that change the offset, and computes when they begin in UTC.
  for name, eras in pairs(zones) do
    local offsets, since = {}, nil
    for _, era in ipairs(eras) do
      if #offsets == 0 or offsets[#offsets].offset ~= era.offset then offsets[#offsets + 1] = { offset = era.offset, since = since } end
      if era.until_ ~= '' then
        local ends = moment(words(era.until_))
        local save = rules[era.rule] and save_at(rules[era.rule], ends, era.offset) or era.rule ~= '-' and read_time(era.rule) or 0
        since = utc(ends, era.offset, save)
      end
    end
    zones[name] = offsets
  end
  return zones
end

-- ---- Statements -----------------------------------------------------------------------------------------------------

-- Returns an offset as text: +01:00. Offsets from the time when clocks followed the sun also have seconds: +00:53:28.
local function offset_text(seconds)
  local s = math.abs(seconds)
  local text = ('%s%02d:%02d'):format(seconds < 0 and '-' or '+', math.floor(s / 3600), math.floor(s / 60) % 60)
  return s % 60 == 0 and text or text .. (':%02d'):format(s % 60)
end

--- Returns a list of { subject, predicate, object, valid_from_ms }: first the statements without a date, then the
--- others by date.
function M.read(folder)
  folder = folder or '/usr/share/zoneinfo'
  local list, offsets = {}, read_offsets(folder .. '/tzdata.zi')
  local function add(subject, predicate, object, since)
    list[#list + 1] = { subject = subject, predicate = predicate, object = object, valid_from_ms = since and since * 1000, place = #list }
  end
  for line in lines_of(folder .. '/iso3166.tab') do
    local code, name = line:match '^(%u%u)\t(.*)$'
    add('country:' .. code, 'name', name)
  end
  for line in lines_of(folder .. '/zone1970.tab') do
    local countries, coordinates, name, comment = line:match '^(%S+)\t(%S+)\t(%S+)\t?(.*)$'
    local zone = 'zone:' .. name
    for code in countries:gmatch '%u%u' do add(zone, 'country', 'country:' .. code) end
    add(zone, 'coordinates', coordinates)
    if comment ~= '' then add(zone, 'comment', comment) end
    for _, era in ipairs(offsets[name]) do add(zone, 'offset', offset_text(era.offset), era.since) end
  end
  for line in lines_of(folder .. '/leap-seconds.list') do
    local since_1900, seconds = line:match '^(%d+)%s+(%d+)'
    add('UTC', 'seconds behind TAI', seconds, tonumber(since_1900) + days(1900, 1, 1) * DAY)
  end
  -- table.sort() is not stable: `place` keeps statements with the same date in the order in which they were added.
  table.sort(list, function(a, b)
    local x, y = a.valid_from_ms or -math.huge, b.valid_from_ms or -math.huge
    return x < y or x == y and a.place < b.place
  end)
  return list
end

return M
