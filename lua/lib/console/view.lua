-- flotilla: lib/console/view.lua
-- The console's `view`: it has the fields and methods of the view that policies get. The PD leader applies the filters to a
-- real view, and sends copies of what is read (lib/view_parts.lua). Regions arrive in pages, so a loop over a large cluster
-- needs little memory.

local readable_key = require 'lib.readable_key'

local SHOWN_MAX = 1000 -- regions
local IDS_BYTES = 10000 -- in a request: enough for a page
local NONE = -1 -- in a row

---@class ConsoleView
---@field view table  for the user
---@field forget fun()  the next use reads the cluster again
---@field shown fun(value: any): any  what to show of a statement's value: the fields of the view, or the rows of an iterator

---@param entries table[]?
---@return table?
local function map_of(entries)
  local map = {}
  for _, entry in ipairs(entries or {}) do map[entry[1]] = entry[2] end
  return entries and map
end

---@param kind string
---@param name any
---@param names string[]
local function check_field(kind, name, names)
  for _, known in ipairs(names) do
    if name == known then return end
  end
  error(('a %s has no field "%s", only: %s'):format(kind, tostring(name), table.concat(names, ', ')), 3)
end

---@param id any
---@return kv.U64
local function check_id(id)
  local ok, checked = pcall(u64, id)
  return ok and checked or error('an id is expected, as in view:store(1) or view:region(1), not ' .. tostring(id), 0)
end

--- Returns a row for a table of regions: all their fields would not fit.
---@param region kv.Region
---@return table
local function row_of(region)
  local stores = {}
  for i, peer in ipairs(region.peers) do stores[i] = tostring(peer.store) end
  return { id = region.id, start_key = readable_key(region.start_key), leader = region.leader, stores = table.concat(stores, ','),
    end_key = region.end_key ~= keys.INF and readable_key(region.end_key --[[@as string]]) or nil, bytes = region.bytes, keys = region.keys,
    reads_per_s = region.reads_per_s, writes_per_s = region.writes_per_s }
end

---@param host ConsoleHost
---@return ConsoleView
return function(host)
  local view, known = {}, {}
  local iterators = setmetatable({}, { __mode = 'k' })

  ---@param part string
  ---@param arguments table?
  ---@return table
  local function ask(part, arguments)
    arguments = arguments or {}
    arguments.part = part
    local answer = host.call('policy.view', arguments)
    return answer.error and error(answer.error, 0) or answer
  end

  local function head()
    known.head = known.head or ask 'head'
    return known.head
  end

  -- As in a policy, a misspelt field is an error.
  local a_store = { __index = function(_, name) check_field('store', name, head().names.store) end }
  local a_region = { __index = function(_, name) check_field('region', name, head().names.region) end }

  local function stores()
    if not known.stores then
      known.stores = ask('stores').rows
      for _, store in ipairs(known.stores) do setmetatable(store, a_store).round_trips_ms = map_of(store.round_trips_ms) end
    end
    return known.stores
  end

  --- Returns the regions of an answer. Keeps them, so that view:region(region.next) in a loop rarely needs a request.
  ---@param page { names: string[], rows: any[][] }
  ---@return kv.Region[]
  local function regions_of(page)
    if page.rows[2] or not known.regions then known.regions = {} end
    local regions = {}
    for n, row in ipairs(page.rows) do
      local region = { end_key = keys.INF } ---@type table
      for i, name in ipairs(page.names) do
        if row[i] ~= NONE then region[name] = row[i] end
      end
      regions[n], known.regions[region.id] = region, setmetatable(region, a_region)
    end
    return regions
  end

  local methods = {}

  function methods.stores()
    local rows, i = stores(), 0
    return function()
      i = i + 1
      return rows[i]
    end
  end

  function methods.store(id)
    id = check_id(id)
    for _, store in ipairs(stores()) do
      if store.id == id then return store end
    end
    return nil
  end

  function methods.regions(filters)
    local first = ask('regions', { filters = filters })
    local regions, ids, i = regions_of(first), first.ids, 0
    return function()
      while i == #regions and ids ~= '' do
        local page = ask('more', { ids = ids:sub(1, ids:find(' ', IDS_BYTES, true)) })
        regions, ids, i = regions_of(page), ids:sub(page.used + 2), 0
      end
      i = i + 1
      return regions[i]
    end
  end

  function methods.region(id)
    id = check_id(id)
    return known.regions and known.regions[id] or regions_of(ask('more', { ids = tostring(id) }))[1]
  end

  function methods.counts(range)
    host.check_fields('view:counts', range, { start_key = 'string', end_key = 'string' })
    return map_of(ask('counts', { range = range or {} }).entries)
  end

  for name, method in pairs(methods) do
    view[name] = function(self, argument)
      if self ~= view then error(('write view:%s, with a colon'):format(name), 0) end
      local result = method(argument)
      if type(result) == 'function' then iterators[result] = true end
      return result
    end
  end

  setmetatable(view, {
    __call = function() return view end,
    __newindex = function() error('a view cannot be changed', 2) end,
    __index = function(_, name)
      check_field('view', name, head().names.view)
      if head().fields[name] ~= nil then return head().fields[name] end
      known[name] = known[name] or ask('field', { name = name })
      known[name].map = known[name].map or map_of(known[name].entries)
      return known[name].map
    end,
  })

  local function shown(value)
    if value == view then return head().fields end
    if not iterators[value] then return value end
    local rows = {}
    for row in value do
      if #rows == SHOWN_MAX then
        host.warn(('note: these are the first %d regions: add a filter, or write a loop'):format(SHOWN_MAX))
        break
      end
      rows[#rows + 1] = getmetatable(row) == a_region and row_of(row) or row
    end
    return rows
  end

  return { view = view, shown = shown, forget = function() known = {} end }
end
