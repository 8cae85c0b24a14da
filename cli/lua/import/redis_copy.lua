-- Replaces keys of the target by those of the source.
--
--   Redis --the types of a batch of keys; their first pages and expiry--> here --one pipeline--> a node's Redis port
--
-- Keys from Flotilla, as from a restored namespace, replace live ones. So each is written under another name, and renamed when
-- it is whole. One that is refused, or expires on the way, then deletes nothing.

local cli = require 'cli'
local client = require 'import.redis_client'
local types = require 'import.redis_types'

local quoted = client.quoted

local copy = { STAGED = '.flotilla-import' }

local FAILED = 3
local BATCH_KEYS = 100
local PIPELINE_COMMANDS, PIPELINE_BYTES = 1000, 1024 * 1024
local REFUSED_MAX = 20
local PROBE = 'flotilla-import:probe'

---@class kv.RedisWriter
---@field run kv.RedisRun
---@field suffix string of the name under which a key is written; empty: it is written in place
---@field staged string[] keys that are whole under that name
---@field written { key: string, is_expiry: boolean?, is_claim: boolean?, is_last: boolean?, refusal: string? }[] await replies
---@field refusal? string the first error of the key whose replies are being read
---@field refused string[] keys that the target has only in part

--- Returns true for an error that a write to the key has caused, between two reads.
---@param refusal string
---@return boolean
local function is_race(refusal) return (refusal:find '^WRONGTYPE' or refusal:find '^NOGROUP' or refusal:find '^ERR no such key') ~= nil end

--- Returns true for an error of the source that says nothing about other keys, such as a reply beyond a limit.
---@param refusal string
---@return boolean
local function is_about_key(refusal) return is_race(refusal) or refusal:find '^ERR' ~= nil and not refusal:find '^ERR unknown' end

---@param run kv.RedisRun
---@param key string
---@param refusal string
local function skip(run, key, refusal)
  if not run.database.skipped:add(key) or run.given.follow and is_race(refusal) then return end -- --follow copies it again
  if refusal:find '^NOPERM' then
    return run:warn_once('permission', 'keys that the user may not write, such as %s, are not copied: %s', quoted(key),
      run.target:explained(refusal))
  end
  run:warn_of_key('skipped keys', '%s is not copied: %s', quoted(key), refusal)
end

---@param run kv.RedisRun
---@param key string
local function count_copied(run, key)
  run.keys = run.keys + 1
  run.database.skipped:remove(key)
end

---@param run kv.RedisRun
---@param key string
---@param server kv.RedisClient
---@param refusal string
local function lose_expiry(run, key, server, refusal)
  run.lacks_expiry = true
  run:warn_once('expiry of fields', 'hashes such as %s have fields with their own expiry, but their copies never expire: delete ' ..
    'them yourself, or import again when this is put right. %s says: %s', quoted(key), server.address, refusal)
end

--- Sends the pipeline, and reads its replies.
---@param w kv.RedisWriter
local function flush(w)
  local run = w.run
  run.bytes = run.bytes + run.target.output_bytes
  for _, command in ipairs(w.written) do
    local reply = run.target:receive()
    local refusal = client.error_of(reply) or command.refusal
    if command.is_claim and not refusal and not w.refusal and not reply[1] then run:lose_pending(command.key) end
    if refusal and refusal:find '^NOPERM' then run.writes = run.writes - 1 end
    if not command.is_expiry then
      w.refusal = w.refusal or refusal
    elseif refusal and not w.refusal then
      lose_expiry(run, command.key, run.target, refusal)
    end
    if command.is_last and w.refusal then
      skip(run, command.key, w.refusal)
      w.refused[#w.refused + 1], w.refusal = command.key, nil
    elseif command.is_last and w.suffix ~= '' then
      table.insert(w.staged, command.key)
    elseif command.is_last then
      count_copied(run, command.key)
    end
  end
  w.written = {}
  run:pulse()
end

--- Gives the staged keys their names.
---@param w kv.RedisWriter
local function rename_staged(w)
  flush(w)
  for _, key in ipairs(w.staged) do w.run.target:send { 'RENAME', key .. w.suffix, key } end
  for _, key in ipairs(w.staged) do
    local refusal = client.error_of(w.run.target:receive())
    if refusal then
      skip(w.run, key, refusal == 'ERR no such key' and 'its time to live is over' or refusal)
      if refusal ~= 'ERR no such key' then table.insert(w.refused, key) end
    else
      count_copied(w.run, key)
    end
  end
  w.staged = {}
end

--- Deletes the parts of refused keys. If there are many, a small write shows whether they or the target are at fault.
---@param w kv.RedisWriter
local function clear_refused(w)
  flush(w)
  local target = w.run.target
  for _, key in ipairs(w.refused) do target:ask { 'DEL', key .. w.suffix } end
  if #w.refused >= REFUSED_MAX then
    target.refusal = client.error_of(target:ask { 'SET', PROBE, '', 'PX', '60000' })
    if (target.refusal or ''):find '^NOPERM' then
      cli.fail(FAILED, 'too many keys are refused: grant the right write, or use --match if the user is to write only some keys')
    end
    target:check('even a small write', { error = target.refusal })
    target:ask { 'DEL', PROBE }
  end
  w.refused = {}
end

--- Replaces a key of the target.
---@param w kv.RedisWriter
---@param found { key: string, type: kv.RedisType, page: any, expires: string }
local function copy_key(w, found)
  local run, key, ended = w.run, found.key, {} -- `ended` is raised if the rest of the key cannot be read
  local function write(words, is_expiry)
    if #w.written >= PIPELINE_COMMANDS or run.target.output_bytes >= PIPELINE_BYTES then flush(w) end
    local at = words[1] == 'XGROUP' and 3 or 2 -- where the command has its key
    assert(words[at] == key)
    words[at] = key .. w.suffix
    run.target:send(words)
    run.writes = run.writes + 1
    w.written[#w.written + 1] = { key = key, is_expiry = is_expiry, is_claim = words[1] == 'XCLAIM' }
  end
  local function read(words, is_expiry)
    local reply = run.source:ask(words)
    local refusal = client.error_of(reply)
    if not refusal then return reply end
    if is_expiry then return lose_expiry(run, key, run.source, refusal) end
    if run.source:ask { 'EXISTS', key } == '0' then error(ended) end
    if not is_about_key(refusal) then run.source:check(words[1] .. ' for ' .. quoted(key), reply) end
    ended.refusal = refusal
    error(ended)
  end
  write { 'DEL', key }
  local c = { key = key, read = read, write = write, fields_may_expire = run.fields_may_expire, has_short_replies = run.is_from_flotilla }
  local is_copied, why = pcall(found.type.copy, c, found.page)
  if why == ended then
    write { 'DEL', key }
    w.written[#w.written].refusal = ended.refusal
  elseif not is_copied then
    error(why, 0)
  elseif found.expires ~= '-1' then
    write { 'PEXPIREAT', key, found.expires }
  end
  w.written[#w.written].is_last = true
end

--- Returns the keys that exist and have one of Redis's own types, with their types.
---@param run kv.RedisRun
---@param keys string[]
---@return table[]
local function find_types(run, keys)
  local found = {}
  for i, name in ipairs(run.source:ask_each('TYPE', keys)) do
    local key = keys[i]
    if client.error_of(name) then run.source:check('TYPE for ' .. quoted(key), name) end
    run:note_type(key, name)
    if types[name] then
      found[#found + 1] = { key = key, type = types[name] }
    elseif name ~= 'none' then
      run.database.skipped:add(key)
      run:warn_once(name, 'keys of the type %s, such as %s, are not copied: Flotilla has no modules', quoted(name), quoted(key))
    end
  end
  return found
end

---@param w kv.RedisWriter
---@param keys string[]
local function copy_batch(w, keys)
  local source, batch = w.run.source, find_types(w.run, keys)
  local question, expiry_of = w.run:expiry_question()
  for _, found in ipairs(batch) do
    source:send(found.type.first(found.key))
    source:send { question, found.key }
  end
  for _, found in ipairs(batch) do
    local page, expiry = source:receive(), source:receive()
    found.page, found.refusal = page, client.error_of(page)
    if found.refusal and not is_about_key(found.refusal) then source:check('to read ' .. quoted(found.key), page) end
    if client.error_of(expiry) then source:check('to tell the expiry of ' .. quoted(found.key), expiry) end
    found.expires = expiry_of(expiry)
  end
  for _, found in ipairs(batch) do
    if found.refusal then
      skip(w.run, found.key, found.refusal)
    elseif found.expires ~= '-2' then
      copy_key(w, found)
    end
  end
end

--- Copies keys of the selected database. One that the source no longer has is left alone.
---@param run kv.RedisRun
---@param keys string[]
function copy.keys(run, keys)
  ---@type kv.RedisWriter
  local w = { run = run, suffix = run.is_from_flotilla and copy.STAGED or '', staged = {}, written = {}, refused = {} }
  for first = 1, #keys, BATCH_KEYS do
    copy_batch(w, { unpack(keys, first, math.min(first + BATCH_KEYS - 1, #keys)) })
    if w.suffix ~= '' then rename_staged(w) end
    if #w.refused >= REFUSED_MAX then clear_refused(w) end
  end
  clear_refused(w)
end

return copy
