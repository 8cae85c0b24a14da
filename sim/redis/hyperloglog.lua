-- The model of HyperLogLogs. They are strings, which other commands read and damage, so it knows their sparse bytes. It has
-- so few elements that the estimate is the number of registers in use.
local model = require 'sim.redis.model'
local command = model.group 'string'

local HEADER = 'HYLL\1\0\0\0\0\0\0\0\0\0\0\128'
local REGISTERS, EXACT_MAX = 16384, 40
-- The register of each element, and its value, as PFDEBUG DECODE of Redis shows them.
local ELEMENTS = { a = { 12711, 2 }, b = { 15780, 1 }, c = { 8436, 1 }, d = { 7292, 1 }, e = { 15157, 1 }, f = { 1646, 1 } }

--- Raises `registers` to those of a key. Returns whether it exists.
---@param run sim.Run
---@param key string
---@param registers table<integer, integer> without those that are zero
---@return boolean
local function merge(run, key, registers)
  local entry = run:find(key, 'string')
  if not entry then return false end
  local text, at, count = entry.value, #HEADER + 1, 0
  if #text < #HEADER or text:sub(1, 5) ~= HEADER:sub(1, 5) then model.fail 'WRONGTYPE' end
  while at <= #text and count <= REGISTERS do
    local code = text:byte(at)
    if code >= 128 then
      for i = count, count + code % 4 do registers[i] = math.max(registers[i] or 0, math.floor(code / 4) - 31) end
      count = count + code % 4 + 1
    elseif code >= 64 then
      count, at = count + (code - 64) * 256 + (text:byte(at + 1) or math.huge) + 1, at + 1
    else
      count = count + code + 1
    end
    at = at + 1
  end
  if count ~= REGISTERS then model.fail 'INVALIDOBJ' end
  return true
end

---@param run sim.Run
---@param key string
---@param registers table<integer, integer>
local function store(run, key, registers)
  local text, done = HEADER, 0
  local function add_zeros(count)
    if count > 64 then text = text .. string.char(64 + math.floor((count - 1) / 256)) end
    if count > 0 then text = text .. string.char((count - 1) % 256) end
  end
  for _, index in ipairs(model.sorted_keys(registers)) do
    add_zeros(index - done)
    local goes_on = registers[index - 1] == registers[index] and text:byte(-1) % 4 < 3
    text = goes_on and text:sub(1, -2) .. string.char(text:byte(-1) + 1) or text .. string.char(124 + 4 * registers[index])
    done = index + 1
  end
  add_zeros(REGISTERS - done)
  run:edit(key, 'string', '').value = text
end

---@param run sim.Run
---@param args string[]
---@return table<integer, integer>
local function union(run, args)
  local registers = {}
  for i = 2, #args do merge(run, args[i], registers) end
  return registers
end

command('PFADD', '$string [(a|b|c|d|e|f)] [(a|b|c|d|e|f)]', function(run, args)
  local registers = {}
  local has_changed = not merge(run, args[2], registers)
  for i = 3, #args do
    local index, value = unpack(ELEMENTS[args[i]])
    if (registers[index] or 0) < value then registers[index], has_changed = value, true end
  end
  if has_changed then store(run, args[2], registers) end
  return has_changed and 1 or 0
end)

command('PFCOUNT', '$string [$string]', function(run, args)
  local count = #model.sorted_keys(union(run, args))
  return count <= EXACT_MAX and count or error(model.UNKNOWN)
end)

command('PFMERGE', '$string [$string] [$string]', function(run, args)
  store(run, args[2], union(run, args))
  return 'OK'
end)
