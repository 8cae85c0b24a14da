-- Signs a statement, submits it, reads all assertions about its subject, and verifies every signature.
--
--   flotilla assert keygen me.key; flotilla namespace create assertions --mode assertion
--   luajit assertions.lua me.key [ENDPOINT]
local flotilla, assertion = require 'flotilla', require 'flotilla_assertion'

local key = assert(assertion.key(arg[1] or 'me.key'))
local db = assert(flotilla.open { endpoint = arg[2] })
local facts = assert(db:namespace 'assertions')

local record = assert(key:sign { subject = 'sensor:7', predicate = 'temperature', object = '21.5' })
local result = assert(facts:append_assertions { record })[1]
assert(not result.error, tostring(result.error))
print(('shard %d, stamp %s%s'):format(result.shard, tostring(result.stamp):match '%d+', result.duplicate and ', was there before' or ''))

local after
repeat
  local page = assert(facts:find_assertions { subject = 'sensor:7', after = after })
  for _, found in ipairs(page) do
    local statement = assert(assertion.read(found.record))
    assert(statement.subject == 'sensor:7', 'the node returned a different subject')
    print(statement.predicate, statement.object)
  end
  after = page.next
until not page.more
db:close()
