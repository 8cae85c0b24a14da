-- flotilla call. A program would use db:call(); this command also needs traces, and JSON with its nulls.

local cli = require 'cli'
local client = require 'client'
local msgpack = require 'flotilla.msgpack'

local REASON_BYTES_MAX = 1000

local call = {}

---@class cli.Outcome
---@field code string  such as 'OK'
---@field message string
---@field results string  a list in MessagePack, like the trace
---@field trace string
---@field was_interrupted boolean

--- Returns the beginning of a list in MessagePack.
---@param count integer
---@return string
local function list_head(count)
  if count < 16 then return string.char(0x90 + count) end
  local low = string.char(math.floor(count / 256) % 256, count % 256)
  return count < 65536 and '\xdc' .. low or '\xdd\0' .. string.char(math.floor(count / 65536)) .. low
end

---@param words string[]
---@param is_json boolean?
---@return string list  in MessagePack
local function pack(words, is_json)
  local items = {}
  for i, word in ipairs(words) do
    items[i] = is_json and cli.primitive('pack_json', { text = word })
      or msgpack.pack(cli.decode_value('an argument', word, --[[ may_read ]] true)):sub(#list_head(1) + 1)
  end
  return list_head(#items) .. table.concat(items)
end

---@param outcome cli.Outcome
---@return boolean
local function has_returned(outcome) return outcome.code == 'OK' or outcome.code == 'CALL_REFUSED' end

--- Standard output has only the results.
---@param outcome cli.Outcome
local function print_trace(outcome)
  local trace = cli.primitive('unpack', { list = outcome.trace })
  if not trace.value then
    if has_returned(outcome) then cli.warn 'the trace is lost: the call was repeated, and got its recorded result' end
  elseif cli.format ~= 'json' then
    local ok, text = pcall(require('lib.trace').text, trace.value) -- the results must follow in any case
    if ok then cli.note(text .. '\n') else cli.warn('could not show the trace: %s', text) end
  elseif trace.json then
    cli.primitive('write', { text = trace.json .. '\n', is_note = true })
  end
end

---@param outcome cli.Outcome
---@param given table
local function fail(outcome, given)
  local code, message = outcome.code, outcome.message
  if code == 'UNDETERMINED' and given.dry_run then cli.fail(cli.UNREACHABLE, 'the dry run got no answer: try again') end
  if code == 'CALL_WAITS' and outcome.was_interrupted then cli.fail(cli.INTERRUPTED, 'interrupted: nothing was done') end
  if code == 'CALL_WAITS' then cli.fail(cli.STILL_WAITING, '%s; --timeout MS gives it longer', message) end
  if code == 'RESULT_LOST' then cli.fail(cli.RESULT_LOST, '%s', message) end
  if code == 'NOT_FOUND' or code == 'MODE_MISMATCH' then -- cli.NO is for refusals alone
    cli.fail(cli.FAILED, '%s%s', message, given.namespace and '' or '\n-n names the namespace of the app')
  end
  if code == 'CALL_FAILED' and outcome.results ~= '' then
    cli.fail(cli.FAILED, '%s\nduplicate: %s', message, (msgpack.unpack(outcome.results)))
  end
  client.fail(outcome)
end

---@param outcome cli.Outcome
local function print_results(outcome)
  local is_refused = outcome.code == 'CALL_REFUSED'
  local first = cli.primitive('unpack', { list = outcome.results, shows = not is_refused })
  if first.problem then cli.fail(is_refused and cli.NO or cli.RESULT_LOST, "could not read the call's result: %s", first.problem) end
  if not is_refused then return end
  local reason = type(first.value) == 'string' and cli.primitive('encode', { value = first.value, max = REASON_BYTES_MAX })
  cli.fail(cli.NO, 'refused: %s', reason or first.value ~= nil and first.json or 'the reason is not known')
end

---@param given table
---@param words string[]
function call.run(given, words)
  local name = table.remove(words, 1)
  if name:find '[( ]' or name:find '%.lua' then
    cli.usage('"%s" is no name of a procedure: for procedures/reserve.lua, write reserve, and each argument as a word of its own', name)
  end
  local home, arguments = cli.decode('the home', given.home or ''), pack(words, given.json)
  cli.check_namespace(given.namespace or 'default')
  cli.catch_interrupts(--[[ and_sigterm ]] true)
  local outcome =
    cli.primitive('call_procedure', { name = name, home = home, arguments = arguments, is_traced = given.trace, is_dry = given.dry_run })
  if given.trace or given.dry_run then print_trace(outcome) end
  if has_returned(outcome) then print_results(outcome) else fail(outcome, given) end
end

return call
