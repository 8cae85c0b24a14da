-- Finds assertions by subject and predicate.

local cli = require 'cli'
local records = require 'assertions.records'

local PER_PAGE = 1000
local HISTORY_MAX = 10000 -- the search for replacements reads so many assertions, or as many as the query shows
-- The node waits for an unreachable shard until the request times out. So once a shard has failed to answer, the remaining
-- pages use this timeout, unless --timeout is given.
local INCOMPLETE_PAGE_MS = 1000

local search = {}

---@alias cli.Filter { subject: string?, predicate: string?, oldest_first: boolean?, from: any }

--- Visits the results on all pages. Returns true if there are more than `limit`.
---@param db any
---@param out cli.Listing
---@param filter cli.Filter
---@param limit number
---@param visit fun(found: table): any  a result ends the search
---@return boolean
function search.each(db, out, filter, limit, visit)
  local query = { subject = filter.subject, predicate = filter.predicate, oldest_first = filter.oldest_first, from = filter.from }
  repeat
    query.limit = math.min(limit + 1, PER_PAGE) -- one too many tells whether there are more
    local page = out:fetch(db, query)
    if out.missing > 0 and not cli.has_timeout then db:set_timeout(INCOMPLETE_PAGE_MS) end
    for _, found in ipairs(page) do
      if limit == 0 then return true end
      if visit(found) then return false end
      limit = limit - 1
    end
    query.after = page.next
  until not page.more
  return false
end

--- Notes in `out` what the newest results supersede.
---@param db any
---@param out cli.Listing
---@param filter cli.Filter
---@param least number  of results to read
function search.replacements(db, out, filter, least)
  -- With `oldest_first`, `from` is a lower bound, and a replacement may have arrived before it.
  local newest = filter.oldest_first and { subject = filter.subject, predicate = filter.predicate } or filter
  local limit = math.max(least, HISTORY_MAX)
  local is_cut = search.each(db, out, newest, limit, function(found)
    local a = records.verified(found, --[[ if_supersedes ]] true)
    if a then out:note_replacements(a) end
  end)
  if is_cut then cli.note(('flotilla assert: only the newest %d assertions were searched for replacements\n'):format(limit)) end
end

--- Returns a result as an assertion; nil if it is forged, or was not asked for.
---@param found table
---@param filter cli.Filter
---@return cli.Assertion?
function search.matching(found, filter)
  local a = records.verified(found)
  return a and a.subject == (filter.subject or a.subject) and a.predicate == (filter.predicate or a.predicate) and a or nil
end

return search
