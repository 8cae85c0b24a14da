-- The state that the parts of `flotilla redis import` share: two servers, the chosen keys, and what has been done.

local cli = require 'cli'
local client = require 'import.redis_client'
local names = require 'import.redis_names'
local servers = require 'import.redis_servers'
local source = require 'import.redis_source'

local FAILED = 3
local SCAN_KEYS = 2000
local WARNINGS_MAX = 20
local SKEW_MS_MAX = 5000

---@class kv.RedisDatabase
---@field from string its number in the source
---@field to string and in the target
---@field skipped kv.RedisNames
---@field streams? kv.RedisNames for --follow
---@field gone? kv.RedisNames for --follow, until the source's scan is complete: keys to delete after it

---@class kv.RedisRun
---@field source kv.RedisClient
---@field target kv.RedisClient
---@field given table the options
---@field databases kv.RedisDatabase[]
---@field database kv.RedisDatabase the selected one
---@field state kv.RedisState of the source, when it was last trusted
---@field is_from_flotilla boolean
---@field has_expiry_time boolean the source has PEXPIRETIME, as Redis has since 7.0
---@field fields_may_expire boolean it has hashes whose fields do
---@field lead_ms number the target's clock is ahead of the source's by at least so much
---@field warnings table<string, integer> by subject
---@field keys integer that were written
---@field writes integer commands of copies that may have taken effect
---@field bytes integer
---@field deleted integer
---@field libraries integer
---@field is_in_doubt? boolean the copy may be wrong, as a warning has said
---@field has_unchosen? boolean the target had keys in a database that is empty in the source, when that was last checked
---@field lacks_library? boolean a server has refused one
---@field lacks_pending? boolean an entry that is no longer in its stream, which the user has not chosen to drop
---@field lacks_expiry? boolean of fields, which a server has refused
local run = {}
run.__index = run

---@param from kv.RedisClient
---@param info string its INFO
---@param to kv.RedisClient
---@param given table
---@return kv.RedisRun
function run.new(from, info, to, given)
  local self = setmetatable({
    source = from, target = to, given = given, databases = {}, state = source.parse(info), is_from_flotilla = servers.is_flotilla(info),
    lead_ms = 0, warnings = {}, keys = 0, writes = 0, bytes = 0, deleted = 0, libraries = 0,
  }, run)
  for _, number in ipairs(given.db and { given.db } or self.state.databases) do self:choose(number) end
  self.state = self:look()
  self.has_expiry_time = source.presence(from:ask { 'PEXPIRETIME', '' }) ~= 'unknown'
  self.fields_may_expire = self.state.fields_may_expire or self.is_from_flotilla
  return self
end

--- Returns the numbers of the target's other databases that get keys, from this import or from one without --db.
---@param database kv.RedisDatabase
---@return string[]
function run:neighbours(database)
  local numbers = names.new()
  for _, number in ipairs(self.state.databases) do numbers:add(number) end
  for _, chosen in ipairs(self.databases) do numbers:add(chosen.to) end
  numbers:remove(database.from)
  numbers:remove(database.to)
  return numbers:list()
end

--- Sets `lead_ms`, and objects to clocks that differ: a key keeps its time of expiry, not its time to live.
function run:compare_clocks()
  local before, info, after = self.target:time(), self.source:ask { 'INFO', 'server' }, self.target:time()
  local ms = type(info) == 'string' and source.parse(info).time_ms
  if not ms then return end
  self.lead_ms = math.max(before - ms, 0)
  local skew_ms, is_ahead = math.max(self.lead_ms, ms - after), self.lead_ms > 0
  if skew_ms <= SKEW_MS_MAX then return end
  local text = ('the clock of %s is %d s %s that of %s, so keys expire that much too %s there: synchronize the clocks'):format(
    self.target.address, skew_ms / 1000, is_ahead and 'ahead of' or 'behind', self.source.address, is_ahead and 'early' or 'late')
  if self.given.follow then cli.fail(FAILED, '%s', text) end
  self:doubt('clocks', '%s', text)
end

--- Adds a database of the source to those that are imported.
---@param number string
---@return kv.RedisDatabase
function run:choose(number)
  local database, target = { from = number, to = self.given.to_db or number, skipped = names.new() }, self.target
  self.source:call { 'SELECT', database.from }
  target.refusal = client.error_of(target:ask { 'SELECT', database.to }) or client.error_of(target:ask { 'TIME' })
  if target.refusal then
    cli.fail(FAILED, '%s cannot take database %s%s: %s\n--db and --to-db choose a database and its number here',
      target.address, database.from, self.keys == 0 and ', so nothing was copied' or '', target:explained(target.refusal))
  end
  if self.is_from_flotilla then servers.check_differ(self.source, target) end
  if self.given.mirror or self.given.follow then servers.check_unshared(target, database.to, self:neighbours(database)) end
  if not self.databases[1] then self:compare_clocks() end
  table.insert(self.databases, database)
  return database
end

---@return string[] numbers of the source's databases that have got their first key, as of `state`
function run:new_databases()
  local is_chosen, numbers = {}, {}
  for _, database in ipairs(self.databases) do is_chosen[database.from] = true end
  for _, number in ipairs(self.given.db and {} or self.state.databases) do
    if not is_chosen[number] then numbers[#numbers + 1] = number end
  end
  return numbers
end

---@param database kv.RedisDatabase
function run:select(database)
  self.source:call { 'SELECT', database.from }
  self.target:call { 'SELECT', database.to }
  self.database = database
end

--- Returns the present state of the source. Flotilla's INFO is about one node, and its counts of keys are estimates.
---@return kv.RedisState
function run:look()
  if self.is_from_flotilla then return source.parse(self.source:ask { 'RANDOMKEY' } and '\ndb0:keys=1' or '') end
  local function text_of(reply) return type(reply) == 'string' and reply or '' end
  local calls = text_of(self.source:ask { 'INFO', 'commandstats' })
  local nodes = self.state.is_cluster and text_of(self.source:ask { 'CLUSTER', 'NODES' }) or nil
  return source.parse(text_of(self.source:call { 'INFO' }) .. calls, nodes)
end

--- Returns true if the source has taken a write between two states.
---@param before kv.RedisState
---@param now kv.RedisState
---@return boolean
function run:has_changed(before, now)
  return source.has_changed(before, now, function(command)
    local reply = self.source:ask { 'COMMAND', 'INFO', command }
    local flags = type(reply) == 'table' and reply[1] and reply[1][3] or { 'write' } -- a command that it hides may write
    for _, flag in ipairs(flags) do
      if flag == 'write' then return true end
    end
    return false
  end)
end

--- Returns true if no option leaves out keys of the source.
---@return boolean
function run:is_whole() return not self.given.db and not self.given.match end

--- Iterates over the chosen keys of the selected database, in sorted pages: neighbours in one region share a commit.
---@param server kv.RedisClient
---@return fun(): string[]?
function run:pages(server)
  local cursor
  return function()
    if cursor == '0' then return nil end
    self:pulse(true)
    local page = server:call { 'SCAN', cursor or '0', 'MATCH', self.given.match or '*', 'COUNT', SCAN_KEYS }
    cursor = page[1]
    table.sort(page[2])
    return page[2]
  end
end

--- Returns the command that asks the source for the expiry of a key, and a function that turns its reply into that of
--- PEXPIRETIME. Both are for immediate use.
---@return string command
---@return fun(reply: string): string
function run:expiry_question()
  if self.has_expiry_time then return 'PEXPIRETIME', tostring end
  local now_ms = self.source:time()
  return 'PTTL', function(ms) return ms:sub(1, 1) == '-' and ms or ('%d'):format(now_ms + ms) end
end

--- Notes the type that a key has in the source.
---@param key string
---@param name string
function run:note_type(key, name)
  local streams = self.database.streams
  if streams and name == 'stream' then streams:add(key) elseif streams then streams:remove(key) end
end

---@return integer keys that the target lacks because they could not be copied
function run:skipped()
  local count = 0
  for _, database in ipairs(self.databases) do count = count + database.skipped.count + database.skipped.dropped end
  return count
end

--- Is called often during all long work. --follow replaces it.
---@param _is_between_pages boolean? no reply is outstanding, and no key is being written
function run:pulse(_is_between_pages) cli.progress(self.keys, self.bytes) end

--- Prints a warning, unless it is not the first about its subject.
---@param subject string
function run:warn_once(subject, ...)
  if self.warnings[subject] then return end
  self.warnings[subject] = 1
  cli.progress()
  cli.warn(...)
end

--- Like warn_once(), for what keeps the copy from counting as a success.
---@param subject string
function run:doubt(subject, ...)
  self.is_in_doubt = true
  self:warn_once(subject, ...)
end

--- Notes that a stream's copy lacks a pending id, because no command can make one pending whose entry is gone.
---@param key string
function run:lose_pending(key)
  if self.given.drop_dangling then return end
  self.lacks_pending = true
  self:warn_once('pending', 'pending entries that are no longer in their stream cannot be copied, as in %s: ' ..
    'acknowledge them in Redis with XACK, or give --drop-dangling', client.quoted(key))
end

--- Prints a warning about a key, unless there have been many.
---@param subject string such as 'keys that differ'
function run:warn_of_key(subject, ...)
  local count = (self.warnings[subject] or 0) + 1
  self.warnings[subject] = count
  if count > WARNINGS_MAX then return self:warn_once('further ' .. subject, 'further %s are only counted', subject) end
  cli.progress()
  cli.warn(...)
end

return run
