-- flotilla: redis/questions.lua
-- What a script may ask about its connection and its node. A call brings little of that along, since few scripts ask.
--
--   redis.call('PUBSUB', 'NUMPAT') --> call.question --> the call is undone, and returns `more.question`
--   the front end (runtime/node/redis/questions.c) finds the answer, and makes the same call again
local cmsgpack = require 'redis.cmsgpack'
local commands = require 'redis.commands'
local parse = require 'redis.parse'
local resp = require 'redis.resp'

local questions = {}

---@class redis.Session
---@field answers? any[] a command, its reply as RESP2, a command ...
---@field database? integer with `other_databases`

---@class redis.Call
---@field question? string[] the call must end, without any effect

---@class redis.More
---@field question? string[] a command. All other results of the call are void

local QUESTIONS_MAX = 64
local NOT_ALLOWED = 'ERR This Redis command is not allowed from script'

--- Ends the running command. It runs again when the session has its answer, or the facts that it needs.
---@param call redis.Call
---@param args string[]
---@return any
function questions.ask(call, args)
  if not call.is_script then resp.fail(NOT_ALLOWED) end
  if #(call.session.answers or {}) >= 2 * QUESTIONS_MAX then
    resp.fail(('ERR a script may make at most %d different calls of PUBSUB: name more channels in each'):format(QUESTIONS_MAX))
  end
  call.question = call.question or args
  return resp.fail 'ERR the node is being asked'
end

---@param text string the RESP of an error, an integer, or an array of strings and integers
---@return redis.Reply
local function read_answer(text)
  local kind, line, at = text:match '^(.)(.-)\r\n()'
  if kind ~= '*' then return kind == ':' and resp.integer(line + 0) or resp.error(line) end
  local items = {}
  while at < #text do
    kind, line, at = text:match('^(.)(%d+)\r\n()', at)
    items[#items + 1] = kind == ':' and resp.integer(line + 0) or resp.bulk(text:sub(at, at + line - 1))
    at = kind == ':' and at or at + line + 2
  end
  return resp.array(items)
end

-- The front end runs these two, unless a script calls them.

commands.group 'pubsub'('pubsub', { arity = -2, flags = 'pubsub loading stale', keys = {} }, function(call, args)
  local answers, question = call.session.answers or {}, cmsgpack.pack(args)
  for i = 1, #answers, 2 do
    if cmsgpack.pack(answers[i]) == question then return read_answer(answers[i + 1]) end
  end
  return questions.ask(call, args)
end)

commands.group 'connection'('select', { arity = 2, flags = 'loading stale fast', keys = {} }, function(call, args)
  local number, session = parse.integer(args[2]), call.session
  if not call.is_script then resp.fail(NOT_ALLOWED) end
  if not session.other_databases then return number == 0 and resp.OK or resp.fail 'ERR DB index is out of range' end
  return number == session.database and resp.OK or resp.fail 'ERR a script stays in one database: send SELECT before it'
end)

return questions
