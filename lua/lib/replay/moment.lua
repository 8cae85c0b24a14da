-- flotilla: lib/replay/moment.lua
--
-- The sizes and the load at one recorded moment, for any range of keys. A replay has other regions than the real
-- cluster had, so each gets a part of the recorded ranges that it overlaps:
--
--   recorded   |  s s sss  m    s  |       m       |      s: samples, which divide the load
--   region            [ part       | part )               m: middle keys, which divide the bytes
--
-- A range of several regions has neither. It is divided like the bytes of the last recorded layout.

local curve = require 'lib.replay.curve'

---@class kv.Moment
---@field line table         of the type `load`
---@field starts string[]    of its ranges
---@field layout kv.Curve
---@field shapes table<string, kv.Shape>   of the ranges that were divided so far, by their start keys
---@field earlier table<string, kv.Shape>  those of the moment before
local moment = {}
moment.__index = moment

---@alias kv.Portion { curve: kv.Curve, low: number, high: number, amount: number }  an amount between two sums of a curve
---@alias kv.Shape { size: kv.Portion, load: kv.Portion, end_key: string }
---@alias kv.Figures table  SIZES, RATES, `middle_key`, `samples` and `request_zones`, as in the line of a region

moment.SIZES = { 'bytes', 'keys' }
moment.RATES = { 'reads_per_s', 'writes_per_s', 'read_bytes_per_s', 'write_bytes_per_s', 'cpu_ms_per_s' }

local SAMPLES, ZONES_MAX = 32, 8 -- in the report of a region
local SAMPLES_MIN = 4            -- fewer do not show where the load is
local CHANCE = 1.36              -- the usual limit of the test below: chance exceeds it once in twenty times

---@param figures kv.Figures
---@return number  operations per second
function moment.ops(figures) return (figures.reads_per_s or 0) + (figures.writes_per_s or 0) end

--- Returns where the bytes of neighbouring regions are. An empty one counts a little, so that it can be divided.
---@param regions table[]
---@param end_key string
---@return kv.Curve
function moment.sizes_of(regions, end_key)
  local sizes = curve.from(regions[1].start_key)
  for i, region in ipairs(regions) do
    local bytes, middle, to = (region.bytes or 0) + 1, region.middle_key, regions[i + 1] and regions[i + 1].start_key or end_key
    local has_middle = middle and middle > region.start_key and middle < to
    if has_middle then sizes:extend(bytes / 2, middle) end
    sizes:extend(has_middle and bytes / 2 or bytes, to)
  end
  return sizes
end

---@param samples string[]
---@return kv.Curve
local function requests_of(samples)
  local requests = curve.from(samples[1])
  for i = 1, #samples do requests:extend(1, samples[i + 1] or samples[i]) end
  return requests
end

--- Returns true if chance explains how the samples differ from an earlier load (the test of Kolmogorov and Smirnov).
---@param samples string[]
---@param load kv.Portion
---@return boolean
local function are_drawn_from(samples, load)
  local n, chance = #samples, CHANCE / math.sqrt(#samples)
  local function before(key) return (load.curve:sum_before(key) - load.low) / (load.high - load.low) end
  for i, key in ipairs(samples) do
    if before(key) > (i - 1) / n + chance or before(key .. '\0') < i / n - chance then return false end
  end
  return true
end

---@param line table
---@param layout kv.Curve
---@param before? kv.Moment
---@return kv.Moment
function moment.new(line, layout, before)
  local starts = {}
  for i, range in ipairs(line.ranges) do starts[i] = range.start_key end
  return setmetatable({ line = line, starts = starts, layout = layout, shapes = {}, earlier = before and before.shapes or {} }, moment)
end

--- Returns how the size and the load of a range are spread over its keys. The load keeps its shape until the samples
--- contradict it: real regions count their requests exactly, and noise would make the policy move more than it does.
---@param i integer
---@return kv.Shape
function moment:shape(i)
  local range, end_key = self.line.ranges[i], self.starts[i + 1] or curve.END
  if self.shapes[range.start_key] then return self.shapes[range.start_key] end
  local function along(some)
    local low, high = some:sum_before(range.start_key), some:sum_before(end_key)
    return high > low and { curve = some, low = low, high = high } or nil
  end
  local size = not range.middle_key and along(self.layout) or assert(along(moment.sizes_of({ range }, end_key)))
  local samples, earlier = range.samples or {}, self.earlier[range.start_key]
  local load = earlier and earlier.end_key == end_key and earlier.load ~= earlier.size and earlier.load or nil
  if not (load and are_drawn_from(samples, load)) then load = #samples >= SAMPLES_MIN and along(requests_of(samples)) or nil end
  self.shapes[range.start_key] = { size = size, load = load or size, end_key = end_key }
  return self.shapes[range.start_key]
end

--- Returns where the keys from `from` to `to` lie in a whole, and which fraction of it they are.
---@param whole kv.Portion
---@param from string
---@param to string
---@return number low, number high, number fraction
local function cut(whole, from, to)
  local low, high = math.max(whole.low, whole.curve:sum_before(from)), math.min(whole.high, whole.curve:sum_before(to))
  return low, high, math.max(0, high - low) / (whole.high - whole.low)
end

--- Returns the key before which the parts have this amount.
---@param parts kv.Portion[]
---@param amount number
---@return string?
local function key_at(parts, amount)
  for _, part in ipairs(parts) do
    if amount < part.amount then return part.curve:key_at(part.low + (part.high - part.low) * amount / part.amount) end
    amount = amount - part.amount
  end
end

---@param sum kv.Figures
---@param range kv.Figures
---@param names string[]
---@param fraction number
local function add(sum, range, names, fraction)
  for _, name in ipairs(names) do sum[name] = (sum[name] or 0) + (range[name] or 0) * fraction end
end

--- Returns the shares of the busiest zones.
---@param parts { amount: number, zones: table<string, number>? }[]
---@param ops number  of all parts
---@return table<string, number>?
local function mix_zones(parts, ops)
  if not parts[2] then return parts[1].zones end
  local shares, names = {}, {}
  for _, part in ipairs(parts) do
    for name, share in pairs(part.zones or {}) do
      if not shares[name] then names[#names + 1] = name end
      shares[name] = math.min(1, (shares[name] or 0) + share * part.amount / ops)
    end
  end
  table.sort(names, function(a, b) return shares[a] > shares[b] or shares[a] == shares[b] and a < b end)
  for i = ZONES_MAX + 1, #names do shares[names[i]] = nil end
  return names[1] and shares
end

--- Returns the figures of a region with these keys. The caller must not change them.
---@param from string
---@param to string
---@return kv.Figures
function moment:figures(from, to)
  local starts, sum, sizes, loads, is_sampled = self.starts, {}, {}, {}, false
  local first = curve.count_below(starts, from)
  if starts[first + 1] == from then first = first + 1 end
  local same = starts[first] == from and (starts[first + 1] or curve.END) == to and self.line.ranges[first]
  if same and same.middle_key then return same end
  for i = first, #starts do
    if starts[i] >= to then break end
    local range, shape = self.line.ranges[i], self:shape(i)
    local low, high, fraction = cut(shape.size, from, to)
    add(sum, range, moment.SIZES, fraction)
    sizes[#sizes + 1] = { curve = shape.size.curve, low = low, high = high, amount = (range.bytes or 0) * fraction }
    if shape.load ~= shape.size then low, high, fraction = cut(shape.load, from, to) end
    add(sum, range, moment.RATES, fraction)
    loads[#loads + 1] = { curve = shape.load.curve, low = low, high = high, amount = moment.ops(range) * fraction,
      zones = range.request_zones }
    is_sampled = is_sampled or range.samples ~= nil
  end
  local ops = moment.ops(sum)
  sum.middle_key = sum.keys >= 2 and key_at(sizes, sum.bytes / 2) or nil
  sum.request_zones = ops > 0 and mix_zones(loads, ops) or nil
  if ops > 0 and is_sampled and (sum.keys >= 2 or same) then
    sum.samples = {}
    for n = 1, SAMPLES do sum.samples[n] = key_at(loads, ops * (n - 1) / SAMPLES) end
  end
  return sum
end

return moment
