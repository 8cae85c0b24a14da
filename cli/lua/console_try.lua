-- Shows what the rule would do that a statement of the console has passed to try(). The node has written the rule as a file
-- (lua/lib/console/try.lua). A preview of the policy with that file runs here, so it takes nothing from the node.

local cli = require 'cli'
local preview = require 'preview'
local replay = require 'lib.replay'
local source = require 'lib.console.source'

---@param format string  of a statement
---@return any  the value of the statement
local function evaluate(format, ...) return cli.json(cli.primitive('evaluate', { text = format:format(...) })) end

local function call(verb, arguments) return evaluate('_console.call(%q, %s)', verb, source.literal(arguments)) end
local function ask(verb, arguments) return cli.quietly(call, verb, arguments) end

--- Returns the own files of the policy that the PD leader runs.
---@return { name: string, text: string }[]
local function files_in_force()
  local files = {}
  local capture = replay.capture(cli.call, cli.sleep, --[[ history_ms ]] 0, function(cursor) return cursor.regions ~= nil end)
  for line in capture:gmatch '[^\n]+' do
    local fields = line:find '^{"type":"file"' and cli.json(line)
    if fields then files[#files + 1] = { name = fields.name, text = fields.text } end
  end
  return files
end

---@return integer exit_code
return function()
  -- The console's socket serves no verbs, so they run in the session, with its permissions.
  cli.call, cli.ask = call, ask
  cli.catch_interrupts(--[[ and_sigterm ]] false)

  local tried = evaluate '_console.tried_file()'
  local files, replaces = { tried }, false
  for _, file in ipairs(files_in_force()) do
    if file.name == tried.name then replaces = true else files[#files + 1] = file end
  end
  local head = ('-- %s, %s. Nothing is changed.\n'):format(tried.name, replaces and 'instead of the file in force' or 'added to the policy')
  cli.note(head .. tried.text .. '\n')
  return preview.show(preview.run { files = files })
end
