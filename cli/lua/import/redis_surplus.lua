-- Surplus keys: those that the target has within the chosen databases and pattern, and that the source says it lacks.
--
-- Only EXISTS with the reply 0 makes a key surplus. So a key that was skipped never is, nor one that the user may not read,
-- nor one in the slot of another node of a cluster. Before a key is deleted, the source is asked again, and then checked
-- for a reason to doubt it.

local cli = require 'cli'
local client = require 'import.redis_client'
local compare = require 'import.redis_compare'
local names = require 'import.redis_names'
local source = require 'import.redis_source'

local surplus = {}

local FAILED = 3
local BATCH_KEYS = 1000
local SAMPLE_KEYS, DATABASES_MAX = 1000, 1024

---@class kv.RedisSurplus of a database
---@field database kv.RedisDatabase
---@field keys kv.RedisNames
---@field count integer also those that have not fitted into `keys`
---@field example? string
---@field is_partial? boolean the search has ended early
---@field is_empty boolean the target has none of the chosen keys
---@field refusal? string for a key about which the source has not answered

--- Returns those of the keys that the source lacks.
---@param run kv.RedisRun
---@param keys string[]
---@return string[]
---@return string? refusal
local function absent(run, keys)
  local lacking, refusal = {}, nil
  for i, reply in ipairs(run.source:ask_each('EXISTS', keys)) do
    local presence = source.presence(reply)
    if presence == 'absent' then lacking[#lacking + 1] = keys[i] end
    if presence == 'unknown' then refusal = refusal or client.error_of(reply) end
  end
  return lacking, refusal
end

--- Returns those of the target's keys that are surplus.
---@param run kv.RedisRun
---@param keys string[]
---@return string[]
---@return string? refusal
local function among(run, keys)
  local list, lacking, refusal = {}, absent(run, keys)
  for i, ms in ipairs(run.target:ask_each('PTTL', lacking)) do
    local left_ms = type(ms) == 'string' and tonumber(ms) or -1
    if left_ms == -1 or left_ms > compare.TOLERANCE_MS then list[#list + 1] = lacking[i] end -- else it expires on both sides
  end
  return list, refusal
end

--- Searches a database of the target.
---@param run kv.RedisRun
---@param database kv.RedisDatabase
---@param is_sample boolean? it ends when it has found many
---@return kv.RedisSurplus
function surplus.find(run, database, is_sample)
  run:select(database)
  ---@type kv.RedisSurplus
  local found = { database = database, keys = names.new(), count = 0, is_empty = true }
  for keys in run:pages(run.target) do
    local list, refusal = among(run, keys)
    for _, key in ipairs(list) do found.keys:add(key) end
    found.example = found.example or list[1]
    found.count, found.refusal = found.keys.count + found.keys.dropped, found.refusal or refusal
    found.is_empty, found.is_partial = found.is_empty and not keys[1], is_sample and found.count >= SAMPLE_KEYS
    if found.is_partial then break end
  end
  return found
end

--- Like find(), for a warning: it ends when it has found many, and returns nil if a server does not show the database.
---@param run kv.RedisRun
---@param database kv.RedisDatabase
---@return kv.RedisSurplus?
function surplus.sample(run, database)
  local refusal = client.error_of(run.source:ask { 'SELECT', database.from }) or client.error_of(run.target:ask { 'SELECT', database.to })
    or client.error_of(run.target:ask { 'SCAN', 0, 'COUNT', 1 })
  return not refusal and surplus.find(run, database, true) or nil
end

---@param found kv.RedisSurplus
---@return string
function surplus.describe(found)
  return ('database %s of Flotilla has %s%d surplus key%s %s'):format(found.database.to, found.is_partial and 'at least ' or '',
    found.count, found.count == 1 and ',' or 's, such as', client.quoted(assert(found.example)))
end

---@param found kv.RedisSurplus
---@return string
function surplus.advice(found) return '--mirror deletes ' .. (found.count == 1 and 'it' or 'them') end

--- Warns of the target's databases that are not chosen because the source has no keys in them. They may be another program's.
---@param run kv.RedisRun
---@return integer count of their keys, at least
function surplus.warn_of_unchosen(run)
  if run.given.db then return 0 end
  local count, is_chosen = 0, {}
  for _, database in ipairs(run.databases) do is_chosen[database.to] = true end
  for i = 0, DATABASES_MAX do
    local number = tostring(i)
    if (client.error_of(run.target:ask { 'SELECT', number }) or ''):find 'out of range' then break end
    local found = not is_chosen[number] and surplus.sample(run, { from = number, to = number, skipped = names.new() })
    if found and found.count > 0 then
      count = count + found.count
      run:warn_once('database ' .. number, '%s. The source has no keys in that database, so it is left alone unless you name it: ' ..
        '--db %s --mirror', surplus.describe(found), number)
    end
  end
  run.target:ask { 'SELECT', run.databases[1] and run.databases[1].to or '0' }
  run.has_unchosen = count > 0
  return count
end

--- Fails if the target has keys that the import would overwrite, or leave behind.
---@param run kv.RedisRun
function surplus.require_empty(run)
  for _, database in ipairs(run.databases) do
    run:select(database)
    for keys in run:pages(run.target) do
      if keys[1] then
        cli.progress()
        cli.fail(FAILED, 'database %s of Flotilla already has keys, such as %s: --mirror makes it equal to the source, and --merge ' ..
          "overwrites the source's keys and keeps the others", database.to, client.quoted(keys[1]))
      end
    end
  end
  if surplus.warn_of_unchosen(run) > 0 then
    cli.fail(FAILED, 'these keys may be left from an earlier import: delete them, choose a database with --db, or give --merge')
  end
end

--- Fails if the source may lack keys that should exist. If that will pass, it is the source's refusal.
---@param run kv.RedisRun
---@param may_be_empty boolean
local function check_source(run, may_be_empty)
  local now = run:look()
  local doubt = source.doubt(run.state, now, may_be_empty)
  if not doubt then return end
  run.source.refusal = now.problem and 'TRYAGAIN'
  cli.progress()
  cli.fail(FAILED, '%s %s, so the keys that it lacks are not deleted%s', run.source.address, doubt,
    now.problem and ': try again when that is over' or '. If Flotilla really is to lose them too, run FLUSHDB there')
end

--- Fails unless the user agrees that surplus keys are deleted.
---@param run kv.RedisRun
---@param list kv.RedisSurplus[]
function surplus.confirm(run, list)
  local lines, count = {}, 0
  for _, found in ipairs(list) do
    count = count + found.count
    if found.count > 0 then lines[#lines + 1] = surplus.describe(found) .. '\n' end
    if found.refusal then
      run:doubt('unknown', 'some keys of Flotilla are kept because the source does not tell whether it has them: %s', found.refusal)
    end
  end
  if not lines[1] then return end
  check_source(run, false)
  if run.given.yes then return end
  cli.progress()
  local them = count == 1 and 'it' or 'them'
  cli.note(('%s%s does not have %s. Delete %s for good? [y/N] '):format(table.concat(lines), run.source.address, them, them))
  local answer = cli.read_line():lower()
  if answer == 'y' or answer == 'yes' then return end
  cli.fail(cli.is_interrupted() and cli.INTERRUPTED or cli.NO, 'no surplus key was deleted; --yes deletes %s without asking', them)
end

--- Deletes those keys of the selected database that the source still lacks.
---@param run kv.RedisRun
---@param keys string[]
function surplus.delete_keys(run, keys)
  for first = 1, #keys, BATCH_KEYS do
    local lacking, refusal = absent(run, { unpack(keys, first, math.min(first + BATCH_KEYS - 1, #keys)) })
    run.source:check('EXISTS', { error = refusal })
    check_source(run, run.given.follow == true)
    for _, reply in ipairs(run.target:ask_each('DEL', lacking)) do run.deleted = run.deleted + run.target:check('DEL', reply) end
    run:pulse()
  end
end

--- Deletes keys of a database whose scan in the source is complete. One more scan of the target finds those that have not
--- fitted into the set. --mirror deletes no more keys than the user has confirmed.
---@param run kv.RedisRun
---@param database kv.RedisDatabase
---@param keys kv.RedisNames
function surplus.delete(run, database, keys)
  run:select(database)
  surplus.delete_keys(run, keys:list())
  if keys.dropped == 0 then return end
  local left = run.given.follow and math.huge or keys.dropped
  for page in run:pages(run.target) do
    local list = among(run, page)
    surplus.delete_keys(run, { unpack(list, 1, math.min(#list, left)) })
    left = left - #list
    if left <= 0 then return end
  end
end

return surplus
