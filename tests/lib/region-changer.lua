-- Requests splits, merges and moves in a cluster of four stores until it is killed. It waits for none of them, so many
-- are under way at any time.
--
--   luajit tests/lib/region-changer.lua ENDPOINTS SEED
--
-- An area is the keys AREA/1 to AREA/9, and a region must begin at the key AREA. The regions of an area are split and
-- merged in turn. Those of areas whose names begin with `moved` are mostly moved instead.
package.path = arg[0]:gsub('tests/lib/region%-changer%.lua$', '') .. 'client/lua/?.lua;' .. package.path
local ffi = require 'ffi'
local flotilla = require 'flotilla'
ffi.cdef 'int poll(void *, unsigned long, int);'

local STORES, PAUSE_MS = 4, 100
local db = assert(flotilla.open { endpoint = arg[1] })
math.randomseed(tonumber(arg[2]))

-- Returns the verb and the arguments that move a replica to the first store that has none.
local function move(id, region)
  local stores, has = {}, {}
  for store in region:match('"stores": *(%b[])'):gmatch '%d+' do
    stores[#stores + 1], has[tonumber(store)] = store, true
  end
  local from = stores[math.random(#stores)]
  for to = 1, STORES do
    if not has[to] then return 'region.move', ('{"id":%s,"from":%s,"to":%d}'):format(id, from, to) end
  end
end

-- Returns the verb and the arguments of a change of `region`, an object of `region list` as JSON; nil: no change.
local function choose(region)
  local id, area = region:match '"id": *"?(%d+)', region:match '"start_key": *"1:(%w+)'
  if not area then return nil end
  if area:find '^moved' and math.random(10) > 1 then return move(id, region) end
  local ends_in_area = region:find('"end_key": *"1:' .. area .. '/')
  if ends_in_area then return 'region.merge', ('{"id":%s,"wait_ms":0}'):format(id) end
  if math.random(4) == 1 then return 'region.split', ('{"key":"%s/%d","wait_ms":0}'):format(area, math.random(9)) end
end

while true do
  for region in (db:admin 'region.list' or ''):gmatch '%b{}' do
    local verb, arguments = choose(region)
    if verb then db:admin(verb, arguments) end -- a region that is being changed refuses
  end
  ffi.C.poll(nil, 0, PAUSE_MS)
end
