-- Reads the raw keys of the default namespace from every replica, and compares the replicas of each region.
--
--   luajit tests/lib/compare-replicas.lua ENDPOINT_OF_STORE_1,ENDPOINT_OF_STORE_2,...
--
-- No client may write meanwhile, and its regions must begin at keys of plain text. Exit code: 0 if all replicas are equal;
-- 1 if two differ; 3 if one could not be read, for example because it is being moved. Then the caller may try again.
package.path = arg[0]:gsub('tests/lib/compare%-replicas%.lua$', '') .. 'client/lua/?.lua;' .. package.path
local flotilla = require 'flotilla'

local DIFFERENT, NOT_READ = 1, 3

local function quit(code, format, ...)
  print(format:format(...))
  os.exit(code)
end

local function need(result, err) return result or quit(NOT_READ, '%s', tostring(err)) end

local stores = {} -- by the id of a store: a handle that knows only this store
for endpoint in arg[1]:gmatch '[^,]+' do
  local db = need(flotilla.open { endpoint = endpoint })
  db:set_staleness(1) -- lets a follower answer; it may miss only the writes of the last millisecond
  stores[#stores + 1] = db
end

local function keys_read_by(store)
  local metrics = need(stores[store]:admin('metrics', '{"prefix":"flotilla_region_reads_total"}'))
  return tonumber(metrics:match '"value": *([%d.e+]+)')
end

-- Returns the rows of a range on one store. A store without a usable replica would forward the scan, so its counter
-- must show that it has read the rows itself.
local function rows_on(store, range, id)
  local before = keys_read_by(store)
  local rows = need(stores[store]:scan(range))
  if keys_read_by(store) < before + #rows then quit(NOT_READ, 'store %d has not read region %d itself', store, id) end
  return rows
end

-- Returns the range of a region in the default namespace, whose id is 1; nil if the region begins after it.
local function range_of(region)
  local from, to = region:match '"start_key": *"(.-)"', region:match '"end_key": *"(.-)"'
  if not from or from ~= '' and not from:find '^1:' then return nil end -- a key inside a bucket may be in base64
  return { from = from:match '^1:(.+)' or '', to = to and to:match '^1:(.+)', limit = 0 }
end

-- Compares the replicas of a region, which is an object of `region list` as JSON. Returns their number.
local function compare(region, range)
  local id, count = tonumber(region:match '"id": *"?(%d+)'), 0
  local first_store, expected
  for text in region:match('"stores": *(%b[])'):gmatch '%d+' do
    local store = tonumber(text)
    local rows = rows_on(store, range, id)
    first_store, expected = first_store or store, expected or rows
    for i = 1, math.max(#rows, #expected) do
      local a, b = expected[i] or {}, rows[i] or {}
      if a.key ~= b.key or a.value ~= b.value then
        quit(DIFFERENT, 'region %d differs in row %d: store %d has key %s, store %d has key %s', id, i, first_store,
          tostring(a.key), store, tostring(b.key))
      end
    end
    count = count + 1
  end
  return count
end

local regions, replicas = 0, 0
for region in need(stores[1]:admin 'region.list'):gmatch '%b{}' do
  local range = range_of(region)
  if range then regions, replicas = regions + 1, replicas + compare(region, range) end
end
if replicas <= regions then quit(NOT_READ, 'there are no replicas to compare') end
print(('%d replicas of %d regions are equal'):format(replicas, regions))
