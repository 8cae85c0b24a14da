-- flotilla: redis/keys.lua
-- Commands for keys of any type.
local deadlines = require 'redis.deadlines'
local heads = require 'redis.heads'
local native = require 'redis.native'
local packed = require 'redis.packed'
local parse = require 'redis.parse'
local resp = require 'redis.resp'
local rows = require 'redis.rows'
local stage = require 'redis.stage'
local texts = require 'redis.texts'
local values = require 'redis.values'
local commands = require 'redis.commands'
local command = commands.group 'generic'

---@type redis.Run
local function delete(call, args)
  local is_deleted, count = {}, 0
  for _, head in heads.each(call, args, 2, 1) do
    if head and not is_deleted[head.row] then
      heads.delete(call, head)
      is_deleted[head.row], count = true, count + 1
    end
  end
  return resp.integer(count)
end

command('del', { arity = -2, flags = 'write', keys = { 1, -1, 1 } }, delete)
command('unlink', { arity = -2, flags = 'write fast', keys = { 1, -1, 1 } }, delete)

---@type redis.Run
local function exists(call, args)
  local count = 0
  for _, head in heads.each(call, args, 2, 1) do count = count + (head and 1 or 0) end
  return resp.integer(count)
end

command('exists', { arity = -2, flags = 'readonly fast', keys = { 1, -1, 1 } }, exists)
command('touch', { arity = -2, flags = 'readonly fast', keys = { 1, -1, 1 } }, exists)

command('type', { arity = 2, flags = 'readonly fast' }, function(call, args)
  local head = heads.find(call, args[2])
  return resp.status(head and head.type or 'none')
end)

-- A key with rows gets the name of the encoding that Redis uses for large keys.
local ENCODINGS = { string = 'raw', hash = 'hashtable', list = 'quicklist', set = 'hashtable', zset = 'skiplist', stream = 'stream' }

command('object', { arity = -2, flags = 'readonly', keys = { 2, 2, 1 } }, function(call, args)
  local question = args[2]:lower()
  if question ~= 'encoding' and question ~= 'refcount' then
    resp.fail 'ERR OBJECT supports only ENCODING and REFCOUNT: reads of a key are not recorded'
  end
  if #args ~= 3 then resp.fail(resp.wrong_arity('object|' .. question)) end
  local head = heads.find(call, args[3])
  if not head then return call.resp.null end
  return question == 'encoding' and resp.bulk(packed.holds(head) and 'listpack' or ENCODINGS[head.type]) or resp.ONE
end)

--- Returns about how many bytes the rows of a key have, judging by its first elements.
---@param call redis.Call
---@param head redis.Head
---@return integer
local function size_of(call, head)
  if head.type == 'string' then return #head.row + texts.length(head) end
  local page, is_last = rows.page(call.tx, { prefix = head.prefix }, 100)
  local bytes, rows_each = 0, (head.type == 'set' or head.type == 'zset') and 2 or 1
  for _, row in ipairs(page) do bytes = bytes + #row.key + values.length(call, head, row.key, row.value) end
  return #head.prefix + #head.extra + deadlines.bytes(head) + (is_last and bytes or math.ceil(bytes / #page * head.count * rows_each))
end

command('memory', { arity = -2, flags = 'readonly', keys = { 2, 2, 1 } }, function(call, args)
  if args[2]:lower() ~= 'usage' then resp.fail 'ERR MEMORY supports only USAGE: see INFO, or the metrics of the node' end
  if #args < 3 then resp.fail(resp.wrong_arity 'memory|usage') end
  if args[4] and (#args ~= 5 or args[4]:lower() ~= 'samples' or parse.integer(args[5]) < 0) then resp.fail(parse.SYNTAX) end
  local head = heads.find(call, args[3])
  return head and resp.integer(size_of(call, head)) or call.resp.null
end)

-- ---- Copies ----

--- A key's rows are placed by its name, so a new name costs a copy of them.
---@param call redis.Call
---@param args string[]
---@param source redis.Head
---@return boolean? is_done if not, the command returns both results
---@return redis.More?
local function copy(call, args, source)
  native.exempt(false) -- unlike in Redis, RENAME takes space
  if not source.value then return stage.copy(call, args, source, args[3]) end
  texts.put(call, args[3], heads.find(call, args[3]), source.value, heads.expiry(call, source))
  return true
end

---@param may_replace boolean
---@param done redis.Reply the reply if the key has the new name
---@param same redis.Reply the reply if it had it before
---@return redis.Run
local function rename(may_replace, done, same)
  return function(call, args)
    local source = heads.find(call, args[2])
    if not source then return resp.error 'ERR no such key' end
    if args[2] == args[3] or not may_replace and heads.find(call, args[3]) then return same end
    local is_done, unfinished = copy(call, args, source)
    if not is_done then return nil, unfinished end
    heads.delete(call, source)
    return done
  end
end

command('rename', { arity = 3, flags = 'write', keys = { 1, 2, 1 } }, rename(true, resp.OK, resp.OK))
command('renamenx', { arity = 3, flags = 'write fast', keys = { 1, 2, 1 } }, rename(false, resp.ONE, resp.ZERO))

command('copy', { arity = -3, flags = 'write denyoom', keys = { 1, 2, 1, written = 2 } }, function(call, args)
  local may_replace = false
  for i = 4, #args do
    local word = args[i]:lower()
    if word == 'db' and args[i + 1] then
      parse.integer(args[i + 1])
      resp.fail 'ERR COPY with DB is not supported: each database is a namespace, and a command uses only one'
    end
    if word ~= 'replace' then resp.fail(parse.SYNTAX) end
    may_replace = true
  end
  if args[2] == args[3] then resp.fail 'ERR source and destination objects are the same' end
  local source = heads.find(call, args[2])
  if not source or not may_replace and heads.find(call, args[3]) then return resp.ZERO end
  local is_done, unfinished = copy(call, args, source)
  return is_done and resp.ONE or nil, unfinished
end)

-- ---- Transactions ----

-- The front end keeps the tokens, and brings them with the MULTI block (init.lua).
commands.group 'transactions'('watch', { arity = -2, flags = 'readonly noscript fast', keys = { 1, -1, 1 } }, function(call, args)
  if call.is_atomic then resp.fail 'ERR WATCH inside MULTI is not allowed' end
  if not call.is_first then return nil end -- what this call has written has no version yet
  local watch = {}
  for i = 2, #args do watch[2 * i - 3], watch[2 * i - 2] = args[i], heads.token(call, heads.row(args[i])) end
  call.more = { watch = watch }
  return resp.OK
end)

return {}
