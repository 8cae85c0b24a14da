-- flotilla assert keygen, sign, new.

local cli = require 'cli'
local client = require 'client'
local assertion = require 'flotilla_assertion'
local hex = require 'repository.hex'
local posix = require 'posix'
local records = require 'assertions.records'

local SUPERSEDES_MAX, PAYLOAD_BYTES_MAX = 64, 65536
local ANYTIME = -0x7fffffffffffffffLL - 1 -- in a record, this time means that there is none

local author = {}

---@param file string
---@return any key
local function read_key(file)
  local key, problem = assertion.key(file)
  return key or cli.primitive('fail', { code = cli.USAGE, text = problem, omits_usage = true })
end

---@param text string  ids with commas between
---@return string[]
local function superseded_ids(text)
  local ids = {}
  for id in text:gsub('[^,]$', '%0,'):gmatch '([^,]*),' do
    if #ids == SUPERSEDES_MAX then cli.usage('an assertion supersedes at most %d others', SUPERSEDES_MAX) end
    records.check_id(id)
    ids[#ids + 1] = hex.decode(id)
  end
  return ids
end

---@param text string
---@return any ms
local function valid_from(text)
  local ms = posix.int64(text)
  if ms and ms ~= ANYTIME then return ms end
  local stamp = cli.primitive('parse_stamp', { option = '--valid-from', text = text, is_literal = true })
  if stamp then return client.ms_of(client.uint64(stamp)) end
  cli.usage(
    '--valid-from is a time since 1970 like 2026-01-02T03:04:05Z, or milliseconds since 1970 (negative: before), and "%s" is neither', text)
end

---@param given table
---@param words string[]  SUBJECT PREDICATE OBJECT
---@return string record
local function signed(given, words)
  if not given.key then cli.usage "--key FILE is missing: the author's signing key (create one with flotilla assert keygen FILE)" end
  local statement = {
    subject = words[1], predicate = words[2], object = words[3],
    supersedes = superseded_ids(given.supersedes or ''),
    valid_from_ms = given.valid_from and valid_from(given.valid_from),
    payload = given.payload and cli.read_file(given.payload, PAYLOAD_BYTES_MAX),
  }
  cli.primitive('check_key_file', { file = given.key })
  local signer = read_key(given.key)
  local record, problem = signer:sign(statement)
  posix.C.flotilla_key_wipe(signer.key) -- the collector would do it only after the wait for the cluster
  if not record then cli.usage('%s', problem) end
  return record
end

---@param words string[]
function author.keygen(_, words)
  cli.primitive('make_key_file', { file = words[1] })
  cli.show { author = hex.encode(read_key(words[1]).author) }
end

---@param given table
---@param words string[]
function author.sign(given, words) cli.show(records.verified { record = signed(given, words) }) end

---@param given table
---@param words string[]
function author.new(given, words)
  local record = signed(given, words)
  local results, err = records.open(given):append_assertions { record }
  err = err or results[1].error
  -- client.fail() would warn against a retry, but it is harmless to submit an assertion twice.
  if err and err.code == 'UNDETERMINED' then cli.fail(cli.UNDETERMINED, '%s', err.message) end
  local result = client.check(results, err)[1]
  result.id = hex.encode(result.id)
  cli.show(cli.record('id stamp shard duplicate', result))
end

return author
