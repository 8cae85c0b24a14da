-- The rows of "default" in a standby. That namespace can be neither dropped nor renamed, so a new generation keeps them in a staging
-- namespace, and they are copied after the switch. Only a backup of the standby can read either, and it shows the tombstones too.

local cli = require 'cli'
local native = require 'repository.native'
local posix = require 'posix'
local replica = require 'repository.standby.replica'

local default = {}

local ID = replica.DEFAULT_ID
local KEEP_ALIVE_MS = 30000 -- a store forgets a backup after two minutes without a request

--- Returns the regions that may have rows of a namespace, as region.list shows them.
---@param id integer
---@return table[]
function default.regions_of(id)
  local function namespace_of(key) return tonumber((key or ''):match '^(%d+):' or '') end
  local regions, after = {}, nil
  repeat
    local page = cli.call('region.list', { after = after })
    for _, region in ipairs(page) do
      if (namespace_of(region.start_key) or 0) > id then return regions end
      local ends_before = (namespace_of(region.end_key) or id) < id or region.end_key == id .. ':'
      regions[#regions + 1] = not ends_before and region or nil
    end
    after = page[1] and namespace_of(page[#page].end_key) and page[#page].start_key
  until not after
  return regions
end

--- Returns a key of each region of "default".
---@return string[]
local function keys_of_regions()
  local keys = { '\0' }
  for _, region in ipairs(default.regions_of(ID)) do keys[#keys + 1] = region.start_key:match '^1:(.+)' end
  return keys
end

---@param from integer  the id of the namespace that has the rows
---@return repository.Target[]
local function targets(from) return { { id = from, target = ID, name = 'default', mode = 'strong', ['function'] = '' } } end

--- Calls `each` for the pages of a backup that may have rows of a namespace.
---@param begun table  the response to BackupBegin
---@param namespace integer
---@param each fun(rows: string)
local function read_pages(begun, namespace, each)
  local kept_at = posix.now()
  local function keep_alive()
    if posix.now() < kept_at + KEEP_ALIVE_MS then return end
    kept_at = posix.now()
    for _, part in ipairs(begun.parts) do
      if part.regions > 0 then native.try('request', 'BackupRead', { id = begun.id, store = part.store, region = 0, bytes_max = 1 }) end
    end
  end
  for _, part in ipairs(begun.parts) do
    for region = 0, part.regions - 1 do
      local request = { id = begun.id, store = part.store, region = region, namespace_id = namespace }
      repeat
        keep_alive()
        local page = native.request('BackupRead', request)
        if page.rows ~= '' then each(page.rows) end
        request.after = page.next
      until page.next == ''
    end
  end
end

--- Writes all rows of a namespace into "default", or deletes them there.
---@param token repository.Token
---@param from integer
---@param as 'rows'|'removed'
local function apply_rows(token, from, as)
  local begun = native.request('BackupBegin', { saves_apps = true })
  cli.finally(function() native.try('request', 'BackupEnd', { id = begun.id }) end, read_pages, begun, from, function(rows)
    token:commit(nil, #rows)
    token:write { namespaces = targets(from), [as] = rows }
  end)
end

--- Deletes all rows. Before that each region gets a write, after which it refuses those of earlier tokens.
---@param token repository.Token
function default.clear(token)
  repeat
    local keys = keys_of_regions()
    token:commit(nil, #keys)
    token:write { namespaces = targets(ID), keys = keys }
  until table.concat(keys_of_regions(), '\0') == table.concat(keys, '\0')
  apply_rows(token, ID, 'removed')
end

---@param token repository.Token
---@param staging integer  the id of that namespace
function default.copy(token, staging) apply_rows(token, staging, 'rows') end

return default
