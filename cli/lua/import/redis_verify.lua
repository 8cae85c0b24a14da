-- `flotilla redis import --verify`: compares all chosen keys and the libraries of functions, and changes nothing.

local cli = require 'cli'
local client = require 'import.redis_client'
local compare = require 'import.redis_compare'
local libraries = require 'import.redis_libraries'
local surplus = require 'import.redis_surplus'

local verify = {}

local PHRASES = { missing = 'is missing in Flotilla', different = 'is not the same', surplus = 'is surplus' }

---@class kv.RedisVerified
---@field compared integer keys of the source
---@field missing integer
---@field different integer
---@field surplus integer
---@field is_outdated? boolean chosen keys have changed meanwhile, perhaps after their comparison

---@param run kv.RedisRun
---@return kv.RedisVerified
function verify.run(run)
  local counts, before = { compared = 0, missing = 0, different = 0, surplus = 0 }, run:look()
  run.state, run.fields_may_expire = before, run.fields_may_expire or before.fields_may_expire -- a copy may have come first
  for _, number in ipairs(run:new_databases()) do run:choose(number) end
  function run.pulse() cli.progress(counts.compared, run.source.input_bytes) end
  local function report(verdict, what, why)
    counts[verdict] = counts[verdict] + 1
    run:warn_of_key('differences', '%s %s%s', what, PHRASES[verdict], why and ': ' .. why or '')
  end
  local function report_key(key, verdict)
    counts.compared = counts.compared + 1
    if verdict.is == 'missing' or verdict.is == 'different' then -- surplus.find() counts the others
      report(verdict.is, ('%s in database %s'):format(client.quoted(key), run.database.from), verdict.why)
    end
  end
  for _, database in ipairs(run.databases) do
    run:select(database)
    for keys in run:pages(run.source) do compare.large(run, compare.small(run, keys, {}, report_key), {}, report_key) end
    local found = surplus.find(run, database)
    run.source:check('to tell whether it has a key of Flotilla', { error = found.refusal })
    counts.surplus = counts.surplus + found.count
    if found.count > 0 then run:warn_once('surplus ' .. database.to, '%s: %s', surplus.describe(found), surplus.advice(found)) end
  end
  counts.surplus = counts.surplus + surplus.warn_of_unchosen(run)
  libraries.compare(run, report)
  if run:has_changed(before, run:look()) then
    run:warn_once('verify', '%s has changed during the comparison: stop the programs that write, and verify again', run.source.address)
    counts.is_outdated = run:is_whole() or nil
  end
  return counts
end

return verify
