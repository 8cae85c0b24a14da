-- Watches in the console, with the methods of those in the LuaJIT binding.

local POLL_MS, TIMEOUT_MS = 1000, 5000

---@class ConsoleWatchOptions
---@field namespace? string
---@field key? string
---@field prefix? string
---@field from? string
---@field to? string
---@field mark? any  a u64, or its decimal text
---@field every_change? boolean
---@field previous? boolean

local known = { namespace = true, key = true, prefix = true, from = true, to = true, mark = true, every_change = true, previous = true }

---Returns the arguments of watch.poll.
---@param options ConsoleWatchOptions
---@return table
local function query_of(options)
  local query = {}
  for name, value in pairs(options) do
    if not known[name] then error(("watch has no option %s: see help 'watch'"):format(tostring(name)), 0) end
    query[name] = value
  end
  if options.key then
    if options.prefix or options.from or options.to then error('give either a key or a range', 0) end
    query.key, query.from, query.to = nil, options.key, options.key .. '\0'
  elseif options.prefix then
    if options.from or options.to then error('give either prefix, or from and to', 0) end
    local head, last = options.prefix:match '^(.*)([^\255])\255*$'
    query.from, query.to = options.prefix, head and head .. string.char(last:byte() + 1)
  end
  return query
end

---Begins a watch.
---@param host { call: fun(name: string, arguments: table): any }
---@param options ConsoleWatchOptions
---@return table
return function(host, options)
  if type(options) ~= 'table' then error("watch takes a table: watch{ namespace = 'NAME', prefix = 'TEXT' }", 0) end
  local query, watch = query_of(options), {}
  local events, taken, mark_before, closed = {}, 0, nil, false

  ---@param wait_ms number
  local function poll(wait_ms)
    query.wait_ms = math.floor(wait_ms)
    local page = host.call('watch.poll', query)
    events, taken, mark_before, query.mark = page.events, 0, query.mark, page.mark
  end

  ---@param timeout_ms? number
  ---@return table? event  nil: the time is over
  function watch.next(_, timeout_ms)
    if closed then error('the watch is closed', 0) end
    local left = timeout_ms or TIMEOUT_MS
    while taken == #events do
      poll(math.min(left, POLL_MS))
      left = left - POLL_MS
      if #events == 0 and left <= 0 then return nil end
    end
    taken = taken + 1
    return events[taken]
  end

  function watch.mark() return taken < #events and mark_before or query.mark end

  function watch.close() closed = true end

  poll(0)
  return watch
end
