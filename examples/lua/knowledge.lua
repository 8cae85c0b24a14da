-- Builds a small knowledge base: signs some thousand statements about countries, time zones and leap seconds, and
-- submits them in the order in which they became true. Each UTC offset of a zone supersedes the zone's previous offset.
-- A query at an old stamp shows only what had been submitted by then.
--
--   flotilla assert keygen me.key
--   luajit knowledge.lua me.key                  $FLOTILLA_ENDPOINT names the node, as for flotilla itself
--
-- timezones.lua reads the statements from this machine's time zone database.
package.path = (arg[0]:match '^.*/' or './') .. '?.lua;' .. package.path
local flotilla, assertion = require 'flotilla', require 'flotilla_assertion'
local statements = require('timezones').read()

local key = assert(assertion.key(arg[1] or 'me.key'))
local db = assert(flotilla.open { endpoint = os.getenv 'FLOTILLA_ENDPOINT' })
local facts = db:namespace 'assertions' or assert(db:create_namespace('assertions', 'assertion:16'))

-- Returns the first year of the decade in which a statement became true, such as 1990, or 0 if it has no date.
local function decade_of(s) return s.valid_from_ms and math.floor(os.date('!%Y', s.valid_from_ms / 1000) / 10) * 10 or 0 end

-- The id of the latest statement for each subject and predicate. The next statement with a date supersedes it.
local last_id = {}
-- Signs a statement. Returns its record.
local function sign(s)
  local topic = s.subject .. '\0' .. s.predicate
  local record = assert(key:sign {
    subject = s.subject, predicate = s.predicate, object = s.object, valid_from_ms = s.valid_from_ms,
    supersedes = s.valid_from_ms and { last_id[topic] },
  })
  last_id[topic] = assertion.read(record).id
  return record
end

-- Submits the statements of each decade in one request. stamp_after[decade] is the newest stamp after this request.
-- Later requests get greater ones, so a query at this stamp shows what was known at the end of the decade.
local stamp_after, records = {}, {}
for i, s in ipairs(statements) do
  records[#records + 1] = sign(s)
  if i == #statements or decade_of(statements[i + 1]) ~= decade_of(s) then
    for _, result in ipairs(assert(facts:append_assertions(records))) do assert(not result.error, tostring(result.error)) end
    stamp_after[decade_of(s)], records = db:seen(), {}
  end
end
db:close()

print(([[
%d statements are in the namespace "assertions".
What is known of the clocks in Samoa:
  flotilla assert query zone:Pacific/Apia
Some of the latest changes of offsets on earth:
  flotilla assert query --predicate offset --limit 5
What the present offset of Samoa has replaced, step by step:
  flotilla assert chain zone:Pacific/Apia offset
What was known of Samoa after the 1990s, before it moved across the date line:
  flotilla assert query zone:Pacific/Apia --at %s]]):format(#statements, tostring(stamp_after[1990]):match '%d+'))
