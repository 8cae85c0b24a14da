-- What the tour (demo.sh) shows of its cluster. It gets everything from the program `flotilla`, as anybody could.
--
--   luajit demo_watch.lua map           a table of regions by store
--   luajit demo_watch.lua rule SINCE    decisions, until the rule holds and Frankfurt leads Europe/
--   luajit demo_watch.lua load SINCE    decisions, and the reads of each store, until no store is a hot spot
--
-- SINCE is a time in seconds since 1970. Exits with 1 if the end is not reached in time.

local LIMIT_SECONDS = 150
local ROW_SECONDS, BAR = 3, 10 -- between two rows of bars; width of a bar for all reads
local SPREAD = 0.3             -- the hot spot is gone when no store serves more than this fraction of the reads

--- Returns the result of a command, or an empty table if it fails, as it may while leaders change.
---@param command string
---@return table
local function flotilla(command)
  local pipe = assert(io.popen('flotilla -o lua ' .. command .. ' 2>/dev/null'))
  local result = loadstring('return ' .. pipe:read('*a'):gsub('^return ', ''))
  pipe:close()
  return result and result() or {}
end

local function say(format, ...)
  io.write('    ', format:format(...):gsub(' +$', '') .. '', '\n')
  io.flush()
end

local stores = flotilla 'store list'
assert(#stores > 0, 'the cluster does not answer')

--- Returns one text for each store, side by side. A text may have characters of several bytes.
---@param width integer
---@param cell fun(store: table): string
---@return string
local function columns(width, cell)
  local line = ''
  for _, store in ipairs(stores) do
    local text = cell(store)
    line = line .. text .. (' '):rep(width - #text:gsub('[\128-\191]', ''))
  end
  return line
end

local function name_of(store) return ('%s %s'):format(store.id, store.labels.zone) end

local function show_map()
  say('%-7s %-26s %s', 'region', 'begins at', columns(7, name_of))
  for _, region in ipairs(flotilla 'region list') do
    local marks = {}
    for _, id in ipairs(region.stores) do marks[id] = id == region.leader and '  ★' or '  ●' end
    local start = (region.start_key:match '^1:(%C+)' or ''):gsub('^(%a+)0$', 'after %1/') -- '0' follows '/'
    say('%-7s %-26s %s', region.id, start, columns(7, function(store) return marks[store.id] or '  ·' end))
  end
  say '★ leader  ● replica'
end

local STEPS = { add = true, swap = true, remove = true } -- of a move: not shown
local since, shown = tonumber(arg[2]), {}

local function show_new_decisions()
  local rows = flotilla 'policy decisions --limit 64'
  for i = #rows, 1, -1 do
    local row = rows[i]
    local name = row.at_ms .. row.what
    local is_new = row.at_ms >= since * 1000 and not shown[name] and row.by ~= 'former PD leader'
    if is_new and row.code == 'OK' and not STEPS[row.kind] then
      shown[name] = true
      say('%4.0f s  %s: %s', row.at_ms / 1000 - since, row.what:gsub(' at 1:(%C*).*', ' at %1') .. '', row.reason)
    end
  end
end

--- Shows decisions until `is_done` returns true.
---@param what string  the goal, for the error
---@param seconds number  between two calls of `is_done`
---@param is_done fun(): boolean
local function follow(what, seconds, is_done)
  repeat
    if os.time() > since + LIMIT_SECONDS then
      say('%s: not within %d s', what, LIMIT_SECONDS)
      os.exit(1)
    end
    os.execute('sleep ' .. seconds)
    show_new_decisions()
  until is_done()
  show_new_decisions()
end

local function follow_rule()
  follow('the rule holds', 0.5, function()
    local rule, leader = flotilla('policy rules')[1] or {}, flotilla('region find Europe/Berlin').leader
    return rule.holds and rule.scope:find 'Europe/' and stores[leader] and stores[leader].labels.zone == 'fra'
  end)
end

--- Returns each store's fraction of the reads since the last call, by the counters of the nodes.
---@return table<integer, number>
local function shares_of_reads()
  local reads, sum = {}, 0
  for _, store in ipairs(stores) do
    local counter = flotilla(('-e %s admin metrics prefix=flotilla_region_reads_total'):format(store.address))[1]
    local total = counter and counter.value or store.reads
    reads[store.id], store.reads = (total or 0) - (store.reads or 0), total
    sum = sum + reads[store.id]
  end
  for id in pairs(reads) do reads[id] = sum > 0 and reads[id] / sum or 0 end
  return reads
end

local function bar(share) return share < 0.01 and '·' or ('%s %.0f%%'):format(('█'):rep(math.ceil(share * BAR)), share * 100) end

local function follow_load()
  shares_of_reads()
  say('%-8s%s', 'reads', columns(BAR + 6, name_of))
  local last = {} -- the shares in the last row
  follow('the hot spot dissolves', ROW_SECONDS, function()
    local shares, most, change = shares_of_reads(), 0, 0
    for id, share in pairs(shares) do most, change = math.max(most, share), math.max(change, math.abs(share - (last[id] or 0))) end
    local is_done = most > 0 and most <= SPREAD
    if is_done or change >= 1 / BAR / 2 then
      say('%4.0f s  %s', math.ceil(os.time() - since), columns(BAR + 6, function(store) return bar(shares[store.id]) end))
      last = shares
    end
    return is_done
  end)
end

local commands = { map = show_map, rule = follow_rule, load = follow_load }
assert(commands[arg[1]], 'usage: luajit demo_watch.lua map | rule SINCE | load SINCE')()
