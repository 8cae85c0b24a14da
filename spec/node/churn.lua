-- Changes regions all the time while a cluster is under load and faults: splits, merges, leader transfers and moves.
--
--   luajit churn.lua ENDPOINTS RUN MOVES
--
-- RUN is the same as for load.lua: it determines the keys. MOVES is 1 if there are more stores than replicas, else 0.
-- The program ends when its standard input is closed, and prints how many changes succeeded.
local flotilla = require 'flotilla'
local ffi = require 'ffi'
ffi.cdef [[
struct churn_poll { int fd; short events, revents; };
int poll(struct churn_poll *, unsigned long, int);
]]
local endpoints, run, moves = arg[1], arg[2], arg[3] == '1'
local KEYS, STORES, PAUSE_MS, WAIT_MS = 10, moves and 4 or 3, 50, 300

local function any_key() return run .. '/' .. math.random(KEYS) end

-- Returns the id of the key's region, and the set of the stores with its replicas; nil: there is no answer.
local function region_of(db, key)
  local answer, stores = db:admin('region.at', ('{"key":"%s"}'):format(key)), {}
  if not answer then return nil end
  for store in answer:gmatch '"store": *"?(%d+)' do stores[tonumber(store)] = true end
  return tonumber(answer:match '"id": *"?(%d+)'), stores
end

-- Each function returns an admin verb and its arguments. `id` and `stores`: see region_of().
local changes = {
  split = function() return 'region.split', ('{"key":"%s","wait_ms":%d}'):format(any_key(), WAIT_MS) end,
  merge = function(id) return 'region.merge', ('{"id":%d,"wait_ms":%d}'):format(id, WAIT_MS) end,
  transfer = function(id)
    return 'region.transfer_leader', ('{"id":%d,"store":%d,"wait_ms":%d}'):format(id, math.random(STORES), WAIT_MS)
  end,
  move = function(id, stores)
    local to = 1
    while stores[to] and to < STORES do to = to + 1 end -- the first store without a replica
    return 'region.move', ('{"id":%d,"from":%d,"to":%d}'):format(id, math.random(STORES), to)
  end,
}
-- the more often a change is listed here, the more often it is chosen
local names = { 'split', 'split', 'merge', 'transfer', moves and 'move' or 'split' }

local done = { split = 0, merge = 0, transfer = 0, move = 0 }
-- Tries a random change. Returns false if the node does not respond.
local function try_change(db)
  local name = names[math.random(#names)]
  local id, stores = region_of(db, any_key())
  if not id then return false end
  local verb, arguments = changes[name](id, stores)
  if db:admin(verb, arguments) then done[name] = done[name] + 1 end
  return true
end

math.randomseed(tonumber(run))
local input = ffi.new('struct churn_poll', 0, 1, 0) -- for poll(): the standard input, POLLIN
local db
while ffi.C.poll(input, 1, PAUSE_MS) == 0 do
  db = db or flotilla.open { endpoint = endpoints, timeout_ms = 1000, connect_ms = 300 }
  if db and not try_change(db) then
    db:close()
    db = nil
  end
end
print(('%d splits, %d merges, %d transfers, %d moves'):format(done.split, done.merge, done.transfer, done.move))
