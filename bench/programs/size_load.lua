-- The loads of bench/size.sh, on the cluster at $FLOTILLA_ENDPOINT. A wrong or missing row ends them with an error.
--
--   luajit size_load.lua LOAD NAMESPACE ARGUMENT...
local ffi = require 'ffi'
local flotilla = require 'flotilla'
local rows = require 'size_rows'

ffi.cdef 'int usleep(unsigned microseconds);'

local TIMEOUT_MS, PATIENCE_S = 10000, 600
local SESSION_KEY = 'k%015d' -- as in loadgen, which runs transactions on them

---@generic T
---@param result T?
---@param err? table
---@return T
local function must(result, err)
  if err then error(('%s: %s'):format(err.code, err.message), 2) end
  return result
end

local cluster = must(flotilla.open { endpoint = os.getenv 'FLOTILLA_ENDPOINT', timeout_ms = PATIENCE_S * 1000 })
local db = must(cluster:namespace(arg[2]))
local queue = must(db:queue())

--- Waits for a batch, and returns it empty. Each attempt that fails is printed as a line, and retried.
---@return table
local function next_written_batch()
  local deadline = os.time() + PATIENCE_S
  while true do
    local done = must(queue:next())
    local failure = done.err
    for _, result in ipairs(done.results) do
      failure = failure or result.code ~= 'OK' and result or nil
    end
    if not failure then
      done.tag:clear()
      return done.tag
    end
    print(failure.code, failure.message)
    if os.time() > deadline then must(nil, failure) end
    ffi.C.usleep(100000)
    must(queue:batch(done.tag, done.tag))
  end
end

local function check_next_get()
  local done = must(queue:next())
  if must(done.value, done.err) ~= rows.value(done.tag) then error(('row %d is wrong or missing'):format(done.tag)) end
end

local loads = {}

--- Writes the rows from `first` up to `limit`, with three batches in flight.
---@param first integer
---@param limit integer
function loads.put(first, limit)
  db:set_timeout(TIMEOUT_MS)
  for start = first, limit - 1, rows.per_batch do
    local batch = queue:pending() < 3 and must(db:batch()) or next_written_batch()
    for number = start, math.min(start + rows.per_batch, limit) - 1 do must(batch:put(rows.key(number), rows.value(number))) end
    must(queue:batch(batch, batch))
  end
  while queue:pending() > 0 do next_written_batch() end
  db:set_timeout(PATIENCE_S * 1000)
end

--- Reads `count` random rows below `limit`, 64 at a time.
---@param count integer
---@param limit integer
function loads.get(count, limit)
  for _ = 1, count do
    if queue:pending() >= 64 then check_next_get() end
    local number = math.random(limit) - 1
    must(queue:get(rows.key(number), number))
  end
  while queue:pending() > 0 do check_next_get() end
end

--- Adds up to 500 rows a second, and reads as many, until the file `flag` has text. Then writes the new count into it.
---@param count integer  of the rows that exist
---@param flag string
function loads.steady(count, flag)
  local file = assert(io.open(flag, 'r+'))
  repeat
    loads.put(count, count + 50)
    count = count + 50
    loads.get(50, count)
    ffi.C.usleep(100000)
  until file:seek 'end' > 0
  file:seek 'set'
  file:write(count, '\n')
  file:close()
end

--- Reads all rows. Those below `least` must exist, and those below `most` may. If the endpoint is a single store, the
--- rows come from its own replicas.
---@param least integer
---@param most integer
function loads.verify(least, most)
  db:set_staleness(1)
  local scan, found, previous = must(db:open_scan()), 0, ''
  for row in function() return must(scan:next()) end do
    local number = rows.number(row.key)
    if row.key <= previous or number >= most or row.key ~= rows.key(number) or row.value ~= rows.value(number) then
      error(('the row "%s" is wrong'):format(row.key))
    end
    found, previous = found + (number < least and 1 or 0), row.key
  end
  assert(found == least, ('%d of %d rows are missing'):format(least - found, least))
end

--- Writes `count` sessions, which expire in 30 to 60 days. They are in key order, so that a transaction has one region.
---@param count integer
function loads.sessions(count)
  local month_ms, per_transaction = 30 * 86400e3, math.ceil(rows.per_batch / 2)
  for start = 0, count - 1, per_transaction do
    must(db:transaction(function(tx)
      for number = start, math.min(start + per_transaction, count) - 1 do
        tx:put(SESSION_KEY:format(number), rows.value(number), { ttl_ms = math.floor(month_ms * (1 + math.random())) })
      end
    end))
  end
end

--- Scatters keys among `count` sessions, of which ten expire in each of the `seconds` after the time `start`.
---@param count integer
---@param start integer  seconds since 1970
---@param seconds integer
function loads.due(count, start, seconds)
  for i = 1, 10 * seconds do
    local ttl_ms = math.max(1, (start - os.time()) * 1000 + 100 * i)
    must(db:put(SESSION_KEY:format(math.random(count) - 1) .. '/' .. i, 'due', { ttl_ms = ttl_ms }))
  end
end

local arguments = {}
for i = 3, #arg do arguments[i - 2] = tonumber(arg[i]) or arg[i] end
math.randomseed(os.time() + os.clock()) -- the rows of the previous run would be in the cache
loads[arg[1]](unpack(arguments))
