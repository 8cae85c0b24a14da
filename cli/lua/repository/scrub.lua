-- Which older bytes a run reads, so that a backup is not called good for a week after a file that it needs was damaged.
--
--   full                  incremental ones
--   | part | part | part | part | part |      a round reads all parts, in step with the time
--                 ^ done
--
-- The state is in the manifest of the run's backup, so nothing is overwritten.

local catalog = require 'repository.catalog'

local scrub = {}

local DAY_MS = 86400000
local ROUND_MS = 2.5 * DAY_MS
local CHECKED_MS_MAX = 5.5 * DAY_MS -- two rounds; with the 36 hours until the alert, a week
local PARTS_MAX = 32                -- their digests must fit into a manifest
local SHARE_BYTES_MIN = 64 * 2 ^ 20
local PART_COST_MIN = SHARE_BYTES_MIN / 16 -- a request takes time, however little it brings

---@class repository.Scrub
---@field checked_ms number  all parts of the chain were read since then
---@field round_ms number    when this round began
---@field done integer       the parts that it has read

---@class repository.Part
---@field backup repository.Backup
---@field from number
---@field to number
---@field digest string  or its first bytes

--- Returns the size of the parts of a new backup.
---@param data repository.Stream
---@return number
function scrub.part_bytes(data) return math.max(math.ceil(data.bytes / PARTS_MAX), math.min(data.file_bytes, SHARE_BYTES_MIN)) end

--- Returns the state of a chain that is read whole at this time.
---@param now_ms number
---@return repository.Scrub
function scrub.complete(now_ms) return { checked_ms = now_ms, round_ms = now_ms, done = 0 } end

--- A backup of release 0.5 is one part.
---@param last repository.Backup
---@return repository.Part[]
local function parts_of_chain(last)
  local parts = {}
  for _, backup in ipairs(catalog.chain(last)) do
    local bytes = backup.part_bytes or backup.data.bytes
    for i, digest in ipairs(backup.parts or { backup.data.digest }) do
      parts[#parts + 1] = { backup = backup, from = (i - 1) * bytes, to = math.min(i * bytes, backup.data.bytes), digest = digest }
    end
  end
  return parts
end

---@param part repository.Part
---@return number
local function cost_of(part) return math.max(part.to - part.from, PART_COST_MIN) end

--- Returns the parts that are due before a backup builds on `last`, and the state after they were read.
---@param last repository.Backup
---@param now_ms number
---@param wants_all any
---@return repository.Part[]
---@return repository.Scrub
function scrub.due(last, now_ms, wants_all)
  local parts, state = parts_of_chain(last), last.scrub
  if wants_all or not state or now_ms < last.named_ms or now_ms - state.checked_ms > CHECKED_MS_MAX then
    return parts, scrub.complete(now_ms)
  end
  local total, read, due = 0, 0, {}
  for i, part in ipairs(parts) do total, read = total + cost_of(part), read + (i <= state.done and cost_of(part) or 0) end
  local target = math.max(read + SHARE_BYTES_MIN, total * (now_ms - state.round_ms) / ROUND_MS)
  for i = state.done + 1, #parts do
    if read < target then due[#due + 1], read = parts[i], read + cost_of(parts[i]) end
  end
  if #due == #parts then return due, scrub.complete(now_ms) end
  if state.done + #due >= #parts then return due, { checked_ms = state.round_ms, round_ms = now_ms, done = 0 } end
  return due, { checked_ms = state.checked_ms, round_ms = state.round_ms, done = state.done + #due }
end

return scrub
