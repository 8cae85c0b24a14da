-- flotilla: redis/globe.lua
-- The geometry behind geo.lua. The map is a grid of 2^26 columns and rows, and the score of a position has the bits of its
-- column and its row in turns. So each cell of a coarser grid, with 2^level columns, is one range of scores:
--
--   level 1    01 11        a search reads the cell of its centre, and those of its eight neighbours that it may reach
--              00 10
--
-- Constants and the order of operations are Redis's, because replies show the last digit, and the order of the cells.
local abs, asin, cos, floor, sin, sqrt = math.abs, math.asin, math.cos, math.floor, math.sin, math.sqrt

local LEVELS = 26
local LONGITUDE_MAX, LATITUDE_MAX = 180, 85.05112878
local EARTH_RADIUS, MAP_RADIUS = 6372797.560856, 20037726.37 -- metres; the second is half of the equator
local RADIANS = math.pi / 180
local DIGITS = '0123456789bcdefghjkmnpqrstuvwxyz'
local NEIGHBOURS = { { 0, 0 }, { 0, 1 }, { 0, -1 }, { 1, 0 }, { -1, 0 }, { 1, 1 }, { -1, 1 }, { 1, -1 }, { -1, -1 } } -- east, north

local globe = {}

---@class redis.Area a circle, or a box. Angles are in degrees, and lengths in metres
---@field longitude number of its centre
---@field latitude number
---@field radius number of a box: to its corners
---@field half_width? number only of a box
---@field half_height? number

-- ---- Scores ----

local COLUMN_BITS, ROW_BITS = { [0] = 0 }, { [0] = 0 } -- for each byte of a score
for byte = 1, 255 do
  COLUMN_BITS[byte], ROW_BITS[byte] = COLUMN_BITS[floor(byte / 4)] * 2 + floor(byte / 2) % 2, ROW_BITS[floor(byte / 4)] * 2 + byte % 2
end

---@param column number
---@param row number
---@return number
local function interleave(column, row)
  local score, unit = 0, 1
  while column + row > 0 do
    score, unit = score + (column % 2 * 2 + row % 2) * unit, unit * 4
    column, row = floor(column / 2), floor(row / 2)
  end
  return score
end

--- Returns the column or row of an angle between -max and max.
---@param angle number
---@param max number
---@param level integer
---@return integer
local function line_of(angle, max, level) return floor((angle + max) / (2 * max) * 2 ^ level) end

--- Returns the angle at which a column or row begins.
---@param line number
---@param max number
---@param level integer
---@return number
local function edge_of(line, max, level) return line / 2 ^ level * (2 * max) - max end

---@param line number
---@param max number
---@return number
local function middle_of(line, max)
  local angle = (edge_of(line, max, LEVELS) + edge_of(line + 1, max, LEVELS)) / 2
  return angle < max and angle or max
end

---@param longitude number
---@param latitude number
---@return boolean
function globe.has(longitude, latitude) return abs(longitude) <= LONGITUDE_MAX and abs(latitude) <= LATITUDE_MAX end

---@param longitude number
---@param latitude number
---@return number
function globe.score(longitude, latitude)
  return interleave(line_of(longitude, LONGITUDE_MAX, LEVELS), line_of(latitude, LATITUDE_MAX, LEVELS))
end

---@param score number any that a sorted set may have
---@return number longitude
---@return number latitude
function globe.position(score)
  if score <= -1 or score >= 2 ^ 64 then return LONGITUDE_MAX, LATITUDE_MAX end
  local column, row, unit, rest = 0, 0, 1, floor(abs(score))
  while rest > 0 do
    local byte = rest % 256
    column, row, unit, rest = column + COLUMN_BITS[byte] * unit, row + ROW_BITS[byte] * unit, unit * 16, (rest - byte) / 256
  end
  return middle_of(column, LONGITUDE_MAX), middle_of(row, LATITUDE_MAX)
end

--- Returns the standard geohash, whose map reaches the poles.
---@param longitude number
---@param latitude number
---@return string
function globe.geohash(longitude, latitude)
  local code, text = interleave(line_of(longitude, LONGITUDE_MAX, 25) % 2 ^ 25, line_of(latitude, 90, 25)), '0'
  for _ = 1, 10 do text, code = DIGITS:sub(code % 32 + 1, code % 32 + 1) .. text, floor(code / 32) end
  return text
end

-- ---- Distances ----

--- The haversine formula, in metres.
---@param longitude number
---@param latitude number
---@param other_longitude number
---@param other_latitude number
---@return number
function globe.distance(longitude, latitude, other_longitude, other_latitude)
  local from, to = latitude * RADIANS, other_latitude * RADIANS
  local across, along = sin((other_longitude * RADIANS - longitude * RADIANS) / 2), sin((to - from) / 2)
  if across == 0 then return EARTH_RADIUS * abs(to - from) end
  local haversine = along * along + cos(from) * cos(to) * across * across
  return 2 * EARTH_RADIUS * asin(sqrt(haversine < 1 and haversine or 1))
end
local distance = globe.distance

---@param area redis.Area
---@param longitude number
---@param latitude number
---@return number? distance from the centre; nil: the position is outside
function globe.locate(area, longitude, latitude)
  local metres = distance(area.longitude, area.latitude, longitude, latitude)
  if not area.half_width then return metres <= area.radius and metres or nil end
  local is_inside = distance(longitude, latitude, longitude, area.latitude) <= area.half_height
    and distance(longitude, latitude, area.longitude, latitude) <= area.half_width
  return is_inside and metres or nil
end

-- ---- Cells ----

---@param area redis.Area
---@return integer level whose cells are about as large as the area
local function level_for(area)
  local level, latitude = 1, abs(area.latitude)
  local margin = latitude > 80 and 3 or latitude > 66 and 2 or 1 -- cells are narrow near a pole
  while level < LEVELS and area.radius * 2 ^ (level + margin) < MAP_RADIUS do level = level + 1 end
  return level
end

---@class redis.Axis the longitudes or the latitudes of an area
---@field centre number
---@field reach number to either side
---@field max number

---@param axis redis.Axis
---@param level integer
---@return boolean is_wider than the centre's column or row with its two neighbours
local function exceeds(axis, level)
  local line, max = line_of(axis.centre, axis.max, level), axis.max
  return edge_of((line + 1) % 2 ^ level + 1, max, level) < axis.centre + axis.reach
    or edge_of((line - 1) % 2 ^ level, max, level) > axis.centre - axis.reach
end

---@param axis redis.Axis
---@param level integer
---@return table<integer, number> lines the centre's column or row at 0, and its neighbours at -1 and 1 if they are reached
local function lines_of(axis, level)
  local line, max = line_of(axis.centre, axis.max, level), axis.max
  local lines = { [-1] = (line - 1) % 2 ^ level, [0] = line, [1] = (line + 1) % 2 ^ level }
  if level > 1 and edge_of(line, max, level) < axis.centre - axis.reach then lines[-1] = nil end
  if level > 1 and edge_of(line + 1, max, level) > axis.centre + axis.reach then lines[1] = nil end
  return lines
end

--- Returns ranges of scores that cover an area, and do not overlap.
---@param area redis.Area
---@return { from: number, to: number }[] `to` is outside
function globe.cells(area)
  local north_south = { centre = area.latitude, reach = (area.half_height or area.radius) / EARTH_RADIUS / RADIANS, max = LATITUDE_MAX }
  local narrowest = cos((abs(area.latitude) + north_south.reach) * RADIANS)
  local east_west = { centre = area.longitude, reach = (area.half_width or area.radius) / EARTH_RADIUS / narrowest / RADIANS,
    max = LONGITUDE_MAX }
  local level = level_for(area)
  if level > 1 and (exceeds(north_south, level) or exceeds(east_west, level)) then level = level - 1 end

  local columns, rows, size = lines_of(east_west, level), lines_of(north_south, level), 4 ^ (LEVELS - level)
  local cells, is_listed = {}, {}
  for _, neighbour in ipairs(NEIGHBOURS) do
    local column, row = columns[neighbour[1]], rows[neighbour[2]]
    local from = column and row and interleave(column, row) * size
    if from and not is_listed[from] then cells[#cells + 1], is_listed[from] = { from = from, to = from + size }, true end
  end
  return cells
end

return globe
