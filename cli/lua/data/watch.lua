-- flotilla watch: prints the changes of keys as they happen.

local cli = require 'cli'
local client = require 'client'

local SLICE_MS = 100 -- Ctrl-C is noticed within this time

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

--- Prints `left` events, or fewer after Ctrl-C.
---@param changes any  a flotilla.Watch
---@param left number
---@param coding integer
---@return integer exit_code
local function follow(changes, left, coding)
  local catches_up = false
  cli.catch_interrupts(--[[ and_sigterm ]] true)
  cli.warn('watching from mark %s', client.decimal(changes:mark()))
  while left > 0 and not cli.is_interrupted() do
    local event, err = changes:next(SLICE_MS)
    if event then
      if event.catch_up and not catches_up then
        cli.warn 'catching up: changes may be missing, each changed key follows in its newest state'
      end
      catches_up, event.mark, left = event.catch_up, changes:mark(), left - 1
      local problem = cli.write(line_of(event, coding) .. '\n')
      if problem and cli.is_interrupted() then return cli.INTERRUPTED end
      if problem then cli.fail(cli.FAILED, 'could not write an event: %s', problem) end
    elseif err then
      if not client.is_outage(err) then client.fail(err) end
      cli.warn('%s; trying again', err.message)
    end
  end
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
