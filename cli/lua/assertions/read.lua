-- flotilla assert query, get, chain.

local chain = require 'assertions.chain'
local cli = require 'cli'
local client = require 'client'
local listing = require 'assertions.listing'
local records = require 'assertions.records'
local search = require 'assertions.search'

local read = {}

---@param subject string?
---@param predicate string?
---@return cli.Filter
local function filter_of(subject, predicate)
  if not subject and not predicate then cli.usage 'say what to look for: SUBJECT, --predicate TEXT, or both' end
  if subject == '' then cli.usage 'the subject is empty' end
  if predicate == '' then cli.usage 'the predicate is empty' end
  return { subject = subject, predicate = predicate }
end

---@param at string
---@return any stamp
local function bound_of(at)
  local stamp = cli.primitive('parse_stamp', { option = '--at', text = at })
  if not stamp then cli.usage('--at must be a stamp or a time like 2026-01-02T03:04:05Z, not "%s"', at) end
  return tonumber(stamp) == 0 and 1 or client.uint64(stamp) -- 0 would be no bound
end

---@param given table
---@param words string[]
---@return integer exit_code
function read.query(given, words)
  local limit = tonumber(cli.number('--limit', given.limit or cli.default_limit(), 2 ^ 32 - 1)) --[[@as number]]
  if limit == 0 then limit = math.huge end
  local filter = filter_of(words[1], given.predicate)
  filter.oldest_first, filter.from = given.oldest_first, given.at and bound_of(given.at)
  local db, out, is_cut = records.open(given), listing.new(given.ids), false
  if cli.format == 'table' then search.replacements(db, out, filter, limit) end -- only a table marks them
  cli.stream_rows(listing.LAYOUT, function()
    is_cut = search.each(db, out, filter, limit, function(found)
      local a = search.matching(found, filter)
      if a then out:add(a) else out.bad = out.bad + 1 end
    end)
  end)
  local code = cli.attempt(out.fail_if_incomplete, out)
  if is_cut then
    cli.note 'flotilla assert query: there are more; --limit N shows N of them, 0 all\n'
  elseif code == cli.OK and out.shown == 0 and cli.format == 'table' then
    cli.note 'flotilla assert query: there are no such assertions\n'
  end
  return code
end

--- Returns a test for the authors that --author names. Without the option it accepts all.
---@param list string?
---@return fun(author: string): boolean
local function trust_in(list)
  if not list or list == 'any' then return function() return true end end
  local is_named = {}
  for key in (list:lower() .. ','):gmatch '(.-),' do
    if #key ~= 64 or key:find '%X' then cli.usage('--author is a list of public keys of 64 hexadecimal digits, or any; not "%s"', key) end
    is_named[key] = true
  end
  return function(author) return is_named[author] == true end
end

--- Returns the id of the newest assertion that none of the others supersedes. Only trusted authors count. Anybody can sign
--- an assertion, so without --author all must have the same one.
---@param given table
---@param filter cli.Filter
---@return string?
local function current_id(given, filter)
  local is_trusted = trust_in(given.author)
  local db, seen, id, author = records.open(given), listing.new(), nil, nil
  local function is_replaced(a)
    for by in pairs(seen.replacers[a.id] or {}) do
      if by ~= 'first' and is_trusted(by) then return true end
    end
    return false
  end
  search.replacements(db, seen, filter, 0)
  search.each(db, seen, filter, math.huge, function(found)
    local a = search.matching(found, filter)
    if not a then return cli.fail(cli.FAILED, 'the returned assertion failed verification or does not match the request') end
    author = author or a.author
    if a.author ~= author and not given.author then
      cli.fail(cli.NO, 'several authors have made such assertions, among them %s and %s: name those that you trust with --author KEY,..., '
        .. 'or give --author any', author, a.author)
    end
    id = id or is_trusted(a.author) and not is_replaced(a) and a.id or nil
    return given.author and id
  end)
  seen:fail_if_incomplete() -- the missing shards may have a newer one
  return id or cli.fail(cli.NO, 'no assertion found with predicate %s and subject %s', filter.predicate, filter.subject)
end

---@param given table
---@param wanted cli.Chain
---@return integer exit_code
local function show(given, wanted)
  local out = listing.new(given.ids)
  local code = cli.attempt(function() wanted:fetch(records.open(given), out) end)
  cli.stream_rows(listing.LAYOUT, function()
    for _, a in ipairs(code == cli.OK and wanted:sorted() or {}) do out:add(a) end
  end)
  if code ~= cli.OK then return code end
  out:fail_if_incomplete()
  if wanted.is_cut then
    cli.fail(cli.NO, 'incomplete: the chain has more than %d assertions; begin at the id of an older one to see the others', #wanted.ids)
  end
  if not wanted.unknown[1] then return cli.OK end
  cli.warn('%s%d of %d assertions are not known here:', wanted.follows and 'incomplete: ' or '', #wanted.unknown, #wanted.ids)
  for _, id in ipairs(wanted.unknown) do cli.note('  ' .. id .. '\n') end
  return cli.NO
end

---@param given table
---@param words string[]
---@return integer exit_code
function read.get(given, words) return show(given, chain.new(words, --[[ follows ]] false)) end

---@param given table
---@param words string[]  an id, or a subject and a predicate
---@return integer exit_code
function read.chain(given, words)
  if given.author and not words[2] then cli.usage '--author needs SUBJECT PREDICATE: an id already names its author' end
  local id = words[2] and current_id(given, filter_of(words[1], words[2])) or words[1]
  return show(given, chain.new({ id }, --[[ follows ]] true))
end

return read
