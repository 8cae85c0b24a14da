-- flotilla watch: prints the changes of keys as they happen.

local cli = require 'cli'
local client = require 'client'

local SLICE_MS = 100 -- Ctrl-C is noticed within this time
local PIPE_BUF = 4096 -- a write of at most so many bytes to a pipe is atomic, so several watches can share one

local watch = {}

---@param event table  a flotilla.Event with its mark
---@param coding integer
---@return string
local function line_of(event, coding)
  if cli.format == 'json' or cli.format == 'lua' then
    return cli.encode(cli.record('kind key value previous version stamp catch_up mark', event))
  end
  local line, is_raw = event.kind, cli.format == 'raw' and coding == 0
  for i, bytes in ipairs { event.key, event.value or event.previous and '', event.previous } do
    line = line .. '\t' .. (is_raw and bytes or cli.encode(bytes, coding, --[[ is_key ]] i == 1))
  end
  return line
end

--- Prints `left` events, or fewer after Ctrl-C. Lines share a write as long as the next event has already arrived.
---@param changes any  a flotilla.Watch
---@param left number
---@param coding integer
---@return integer exit_code
local function follow(changes, left, coding)
  local catches_up, is_interrupted, lines, bytes = false, false, {}, 0
  ---@return boolean is_written  false after Ctrl-C
  local function flush()
    local problem = bytes > 0 and cli.write(table.concat(lines))
    is_interrupted, lines, bytes = cli.is_interrupted(), {}, 0
    if problem and not is_interrupted then cli.fail(cli.FAILED, 'could not write an event: %s', problem) end
    return not problem
  end
  cli.catch_interrupts(--[[ and_sigterm ]] true)
  cli.warn('watching from mark %s', client.decimal(changes:mark()))
  while left > 0 and not is_interrupted do
    local event, err = changes:next(bytes > 0 and 0 or SLICE_MS)
    if event then
      event.mark = changes:mark()
      local line, falls_behind = line_of(event, coding) .. '\n', event.catch_up and not catches_up
      if (falls_behind or bytes + #line > PIPE_BUF) and not flush() then return cli.INTERRUPTED end
      if falls_behind then cli.warn 'catching up: changes may be missing, each changed key follows in its newest state' end
      lines[#lines + 1], bytes, catches_up, left = line, bytes + #line, event.catch_up, left - 1
    elseif not flush() then
      return cli.INTERRUPTED
    elseif err then
      if not client.is_outage(err) then client.fail(err) end
      cli.warn('%s; trying again', err.message)
    end
  end
  if not flush() then return cli.INTERRUPTED end
  cli.warn('continue with --mark %s', client.decimal(changes:mark()))
  return left > 0 and cli.INTERRUPTED or cli.OK
end

---@param given table
---@param words string[]
---@return integer exit_code
function watch.run(given, words)
  local count = given.count and tonumber(client.number('--count', given.count)) or math.huge
  local options = { mark = client.number('--mark', given.mark or '0'), previous = given.previous, every_change = given.every_change }
  local prefix = cli.decode('the prefix', words[1] or '')
  if #prefix > client.KEY_BYTES_MAX then cli.usage('the prefix is too long: at most %d bytes', client.KEY_BYTES_MAX) end
  if given.key and prefix == '' then cli.usage '--key needs a key' end
  options[given.key and 'key' or 'prefix'] = prefix
  return follow(client.check(client.open(given.namespace):watch(options)), count, cli.coding())
end

return watch
