-- The verb that lists, filters and follows the decisions of the placement driver.

local decisions = require 'lib.decisions'

local POLL_MS, ALL = 500, 10000
local UNIT_MS = { s = 1000, m = 60000, h = 3600000, d = 86400000 }

--- Converts the argument `since` for the request, in which a negative time counts back from now.
---@param since string
---@return number
local function since_ms(since)
  local count, unit = since:match '^([1-9]%d*)([smhd])$'
  if count then return -tonumber(count) * UNIT_MS[unit] end
  return #since > 10 and tonumber(since:match '^%d+$')
    or error(('since must be a duration such as 90s, 10m, 2h or 1d, or the at_ms of a decision, not %s'):format(since), 0)
end

--- Runs policy.decisions.
---@param arguments table
---@param host kv.Host
---@return table[]
local function list(arguments, host)
  arguments.since_ms, arguments.since = arguments.since and since_ms(arguments.since), nil
  return decisions(host.call('policy.decisions', arguments))
end

--- Compares the rows of one poll with those of the poll before.
---@param rows table[]  the newest decision first
---@param known table<string, true>
---@return table[] changed  proposals that are new or have got a result, the oldest first
---@return table<string, true> known  for the next poll
---@return number? since  where the next poll begins: at the oldest proposal that is under way, or else at the newest row
local function compare(rows, known)
  local changed, seen, since = {}, {}, nil
  for i = #rows, 1, -1 do
    local row = rows[i]
    local key = ('%s %s %s'):format(tostring(row.id), row.what, row.outcome or '')
    if not known[key] and not row.is_repeat and row.what ~= 'nothing' then changed[#changed + 1] = row end
    seen[key] = true
    if row.result == 'under way' or i == 1 then since = math.min(since or row.at_ms, row.at_ms) end
  end
  return changed, rows[1] and seen or known, since
end

---@param cli kv.Cli
---@param rows table[]
local function print_rows(cli, rows)
  if cli.format ~= 'table' then return rows[1] and cli.show_rows(rows) end
  for _, row in ipairs(rows) do
    local line = ('%s  %s: %s  (%s: %s)'):format(row.time, row.what, row.result, row.by, row.reason)
    cli.print(line:gsub('[\r\n]', ' ') .. '\n')
  end
end

--- Prints decisions as they come, until the program is interrupted.
---@param cli kv.Cli
---@param given table
local function follow(cli, given)
  local rows, known = cli.call('policy.decisions', given), {}
  given.limit = ALL
  while true do
    local changed, since
    changed, known, since = compare(rows or {}, known)
    print_rows(cli, changed)
    given.since = since and ('%.0f'):format(since) or given.since
    cli.sleep(POLL_MS)
    local was_answered = rows ~= nil
    rows = cli.ask('policy.decisions', given)
    if was_answered and not rows then -- repeats the request to print its error, once
      cli.attempt(function() rows = cli.call('policy.decisions', given) end)
      if not rows then cli.note 'trying again until there is an answer; Ctrl-C stops that\n' end
    end
  end
end

local args = {
  { name = 'limit', type = 'integer', default = 20, min = 1, max = ALL, doc = 'how many' },
  { name = 'region', type = 'u64', doc = 'only proposals for this region' },
  { name = 'store', type = 'u64', doc = 'only those that move something from or to this store' },
  { name = 'kind', type = 'string', doc = 'only this kind, such as move, split or transfer_leader',
    choices = { 'move', 'split', 'merge', 'transfer_leader', 'cancel', 'add', 'swap', 'remove' } },
  { name = 'by', type = 'string', doc = 'only this source: policies, rules, built-in, admin' },
  { name = 'refused', type = 'boolean', doc = 'only refused proposals, and plans that have failed' },
  { name = 'since', type = 'string', doc = 'only those of the last 90s, 10m, 2h, ..., or from an at_ms on' },
}

local PLACEHOLDERS = { limit = 'N', region = 'ID', store = 'ID', kind = 'KIND', by = 'SOURCE', since = 'TIME' }
local options = {}
for i, argument in ipairs(args) do
  local default = argument.default and (' (default: %d)'):format(argument.default) or ''
  options[i] = { name = argument.name, argument = PLACEHOLDERS[argument.name], doc = argument.doc .. default }
end
options[#options + 1] = { name = 'follow', doc = 'go on printing new proposals and results, until Ctrl-C' }

---@type kv.Verb
return {
  name = 'policy.decisions', doc = 'Recent proposals, with their source, reason and result.', example = 'policy.decisions limit=5',
  args = args, run = list,
  command = {
    summary = 'show recent proposals with their reasons and results', columns = 'time by what reason result', options = options,
    detail = 'The newest comes first; with --follow, last. Refused proposals have the code and the message of the check.\n',
    examples = {
      'flotilla policy decisions --store 3 --kind move --since 2h', 'flotilla policy decisions --refused --follow',
      'flotilla policy decisions -o json   # stores, regions and codes as separate fields',
    },
    run = function(cli, given)
      if not given.follow then return cli.run('policy.decisions', given) end
      given.follow = nil
      follow(cli, given)
    end,
  },
}
