-- flotilla: lib/trend.lua
--
-- The rates of a region are means of the last minute, and a split divides them between the halves. That foretells the
-- load only if requests return to the same keys. Ascending keys do not: the first half keeps a rate although it gets no
-- request any more, and the last one has all the load again, however often it is split. To move the first, or to split
-- the last, would help no store. This file tells such regions apart, by looking at them twice.

local trend = {}

local WATCH_MS = 10000      -- between two looks at a region
local FORGET_MS = 60000     -- an older look says nothing about the present
local INHERITED_MS = 180000 -- for so long after a split, a rate may still be that of the other half
local FADED = 1 / 4         -- a region that gets less than this fraction of its rate is fading
local AHEAD = 2             -- by chance one of n samples lies beyond n earlier ones. If a load advances, so many do
local COUNT_MARGIN = 1.25   -- a count may lack the last seconds, and a load that seems smaller would seem to fit elsewhere
local SAMPLES_MIN = 8       -- fewer do not show where the requests end

--- steady: the rates hold. fading: the requests have ended. advancing: they go to ever higher keys, or ever lower ones.
---@alias kv.Trend 'steady'|'fading'|'advancing'

---@class kv.Look what a region was like at one time
---@field at number
---@field version string
---@field leader string    each leader has its own counts and samples
---@field requests number  counted so far
---@field rate number
---@field sampled integer  the number of samples
---@field lowest? string   of them
---@field highest? string
---@field trend? kv.Trend  since the look before
---@field counted? number  requests per second since then

---@param region kv.Region
---@param now number
---@return kv.Look
local function look_at(region, now)
  local samples = region.samples
  return { at = now, version = tostring(region.version), leader = tostring(region.leader),
    requests = (region.reads or 0) + (region.writes or 0), rate = region.reads_per_s + region.writes_per_s,
    sampled = #samples, lowest = samples[1], highest = samples[#samples] }
end

---@param samples string[]
---@param before kv.Look
---@return boolean
local function has_advanced(samples, before)
  if math.min(#samples, before.sampled) < SAMPLES_MIN then return false end
  local lower, higher = 0, 0
  for _, key in ipairs(samples) do
    if key < before.lowest then lower = lower + 1 elseif key > before.highest then higher = higher + 1 end
  end
  return math.abs(higher - lower) >= AHEAD * math.max(1, #samples / before.sampled)
end

--- Sets `counted` and `trend` of a look.
---@param look kv.Look
---@param before kv.Look
---@param samples string[]
local function compare(look, before, samples)
  local seconds = (look.at - before.at) / 1000
  look.counted = (look.requests - before.requests) / seconds
  -- without a new report the count stands still too, but the rate does not fall
  local has_faded = look.rate < before.rate and look.counted < FADED * look.rate
  look.trend = has_faded and 'fading' or has_advanced(samples, before) and 'advancing' or 'steady'
end

--- Looks at a region if it is time to, and returns what is known of its load.
---@param looks table<string, kv.Look>  by region; kept between plans
---@param region kv.Region
---@param now number
---@return kv.Trend? trend  nil: it was split lately, and has not been watched for long enough
---@return number factor    by which its rates fall short of its load
function trend.of(looks, region, now)
  local id, look = tostring(region.id), look_at(region, now)
  local before = looks[id]
  if before and before.version == look.version then
    if before.leader ~= look.leader then
      look.trend, look.counted = before.trend, before.counted
    elseif now - before.at >= WATCH_MS then
      compare(look, before, region.samples)
    else
      look = before
    end
  end
  looks[id] = look
  if look.trend == 'advancing' then
    return look.trend, math.max(1, COUNT_MARGIN * look.counted / (region.reads_per_s + region.writes_per_s))
  end
  return look.trend or region.age_ms >= INHERITED_MS and 'steady' or nil, 1
end

--- Removes the looks that are too old.
---@param looks table<string, kv.Look>
---@param now number
function trend.forget(looks, now)
  for id, look in pairs(looks) do
    if now - look.at >= FORGET_MS then looks[id] = nil end
  end
end

return trend
