-- Where the Lua part of the program begins.

local cli = require 'cli'

local main = {}

--- Scripts call programs in loops, so these start without the admin verbs, which take long to load.
---@param words string[]
---@param wants_help boolean
---@return integer? exit_code
local function dispatch(words, wants_help)
  for _, c in ipairs(wants_help and {} or require 'programs') do
    local name_words = c.name == words[1] and 1 or words[2] and c.name == words[1] .. ' ' .. words[2] and 2
    if name_words then return require 'run'(c, name_words, words) end
  end
  return require 'dispatch'(words, wants_help)
end

---@param request table  from repository_run()
---@return { code: integer, value: any }
local function use_repository(request)
  local value
  local code = cli.attempt(function() value = require('repository.actions')[request.action](request) end)
  return { code = code, value = value }
end

--- Called by cli/primitives.c.
---@param line { words: string[], wants_help: boolean, repository: string?, thread: string? }|kv.ConsoleOutput  `thread` names a module
---@return integer|table exit_code
function main.run(line)
  if line.repository then return use_repository(line) end
  if line.console_output then return { code = cli.attempt(require 'console_output', line) } end
  if line.thread then return { code = cli.attempt(require(line.thread).run_thread, line) } end
  return cli.attempt(dispatch, line.words, line.wants_help)
end

return main
