-- flotilla: lib/view_parts.lua
-- The request policy.view: copies a part of the view that a policy would get now into plain tables. lib/console/view.lua
-- is the other end. The PD leader always runs the shipped file (runtime/script/policy/report.h). The request needs the
-- permission `policy`, as a capture does: both show samples of keys.
--
--   part       arguments   result
--   head                   `names` of all fields by kind of object, and the view's `fields` that are not tables
--   field      name        `entries` of such a table
--   stores                 `rows`
--   regions    filters     `rows` of the first matching regions, and the `ids` of the others as a text
--   more       ids         `rows` of the first of these regions that still exist, and how many bytes of `ids` are `used`
--   counts     range       `entries`
--
-- A table whose keys are ids, or that may have very many keys, is sent as `entries`: a list of { key, value }. The row
-- of a region is a list in the order of `names`, which costs much less than a map. NONE stands for nil and keys.INF.

local PAGE_ROWS, PAGE_KEY_BYTES = 500, 2 ^ 20
local NONE = -1

---@param map table?
---@return table[]?
local function entries_of(map)
  local entries = {}
  for key, value in pairs(map or {}) do table.insert(entries, { key, value }) end
  return map and entries
end

---@param members table<string, integer|function>
---@return string[]
local function field_names(members)
  local names = {}
  for name, position in pairs(members) do
    if type(position) == 'number' then names[position + 1] = name end
  end
  return names
end

---@param object any  the view or a store
---@param names string[]
---@param record fun(names: string[], map: table): table
---@param keeps? fun(value: any): boolean
---@return table
local function copy(object, names, record, keeps)
  local row, present = {}, {}
  for _, name in ipairs(names) do
    local value = object[name]
    if value ~= nil and (not keeps or keeps(value)) then row[name], present[#present + 1] = value, name end
  end
  return record(present, row)
end

---@param next_region fun(): kv.Region?
---@param names string[]
---@return any[][]
local function page_of(next_region, names)
  local rows, key_bytes = {}, 0
  for region in next_region do
    local row = {}
    for i, name in ipairs(names) do
      local value = region[name]
      row[i] = (value == nil or value == keys.INF) and NONE or value
      key_bytes = key_bytes + (type(value) == 'string' and #value or name == 'samples' and #table.concat(value) or 0)
    end
    rows[#rows + 1] = row
    if #rows == PAGE_ROWS or key_bytes >= PAGE_KEY_BYTES then break end
  end
  return rows
end

---@param _ integer
---@param row_of fun(i: integer): table  row 1 is the arguments
---@param record fun(names: string[], map: table): table
---@param view kv.View
---@param members table<string, table<string, integer|function>>  of 'view', 'store' and 'region': positions of fields, and methods
---@return table
return function(_, row_of, record, view, members)
  local given, parts = row_of(1), {}
  local names = { view = field_names(members.view), store = field_names(members.store), region = field_names(members.region) }

  function parts.head()
    return { names = names, fields = copy(view, names.view, record, function(value) return type(value) ~= 'table' end) }
  end

  function parts.field() return { entries = entries_of(view[given.name]) } end

  function parts.counts() return { entries = entries_of(view:counts(given.range)) } end

  function parts.stores()
    local rows = {}
    for store in view:stores() do
      rows[#rows + 1] = copy(store, names.store, record)
      rows[#rows].round_trips_ms = entries_of(store.round_trips_ms)
    end
    return { rows = rows }
  end

  function parts.regions()
    local next_region, ids = view:regions(given.filters), {}
    local rows = page_of(next_region, names.region)
    for region in next_region do ids[#ids + 1] = tostring(region.id) end
    return { names = names.region, rows = rows, ids = table.concat(ids, ' ') }
  end

  function parts.more()
    local next_id, used = given.ids:gmatch '(%d+)()', 0
    local function next_region()
      for id, after in next_id do
        local region = view:region(u64(id))
        used = after - 1
        if region then return region end
      end
    end
    local rows = page_of(next_region, names.region)
    return { names = names.region, rows = rows, used = used }
  end

  if not parts[given.part] then return { error = 'part must be head, field, stores, regions, more or counts' } end
  local ok, result = pcall(parts[given.part])
  return ok and result or { error = (tostring(result):gsub('^.-:%d+: ', '')) }
end
