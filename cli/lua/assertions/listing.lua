-- The output of a command that reads assertions, and what it has learned about them.

local cli = require 'cli'
local client = require 'client'

local AUTHOR_DIGITS = 8 -- a table shows the beginning of an author's key
local TABLE_COLUMNS = 'subject predicate object since author superseded id'
local RAW_COLUMNS = 'id subject predicate object author signature stamp shard valid_from_ms supersedes payload'
local MEMBERS = 'id subject predicate object author valid_from_ms supersedes payload signature stamp shard'

---@class cli.Listing
---@field shows_ids boolean?
---@field replacers table<string, table>  by id: the set of authors who have superseded it, and one of them as `first`
---@field shown integer
---@field bad integer  results that are forged, or were not requested
---@field missing integer  the most shards that did not answer one request
---@field shards integer
local listing = { LAYOUT = { cut = 80, columns = TABLE_COLUMNS } }

---@param shows_ids boolean?
---@return cli.Listing
function listing.new(shows_ids)
  return setmetatable({ shows_ids = shows_ids, replacers = {}, shown = 0, bad = 0, missing = 0, shards = 0 }, { __index = listing })
end

--- Fetches a page, and notes the shards that did not answer.
---@param db any
---@param query table
---@return table page
function listing:fetch(db, query)
  query.partial = true
  local page = client.check(db:find_assertions(query))
  self.shards, self.missing = page.shards, math.max(self.missing, #page.missing)
  return page
end

--- Notes what `a` supersedes. That may have arrived after `a`, so stamps do not order the two.
---@param a cli.Assertion
function listing:note_replacements(a)
  for _, id in ipairs(a.supersedes or {}) do
    self.replacers[id] = self.replacers[id] or { first = a.author }
    self.replacers[id][a.author] = true
  end
end

--- A table shows the statement to people, and fits on a narrow screen.
---@param a cli.Assertion
---@return table
function listing:table_row(a)
  local by = self.replacers[a.id]
  self:note_replacements(a) -- it may have arrived after the search for replacements
  return cli.record(TABLE_COLUMNS, {
    subject = a.subject, predicate = a.predicate, object = a.object, author = a.author:sub(1, AUTHOR_DIGITS),
    since = a.valid_from_ms and cli.time(a.valid_from_ms) or '(' .. cli.time(client.ms_of(a.stamp)) .. ')',
    superseded = not by and '' or by[a.author] and 'yes' or 'yes, by ' .. by.first:sub(1, AUTHOR_DIGITS),
    id = self.shows_ids and a.id,
  })
end

--- Each raw row has the same columns. A member that the assertion lacks leaves its column empty.
---@param a cli.Assertion
---@return table
local function raw_row(a) return cli.record(RAW_COLUMNS, setmetatable({}, { __index = function(_, name) return a[name] or '' end })) end

---@param a cli.Assertion
function listing:add(a)
  cli.add_rows { cli.format == 'table' and self:table_row(a) or cli.format == 'raw' and raw_row(a) or cli.record(MEMBERS, a) }
  self.shown = self.shown + 1
end

function listing:fail_if_incomplete()
  if self.bad > 0 then cli.fail(cli.FAILED, '%d results were omitted: they failed verification or do not match the request', self.bad) end
  if self.missing > 0 then cli.fail(cli.UNREACHABLE, 'incomplete: %d of %d shards did not answer', self.missing, self.shards) end
end

return listing
