-- Transactions in the console, with the methods of those in the LuaJIT binding. Reads leave checks, and writes wait for
-- the one txn.commit of an attempt.

local error_codes = require 'lib.error_codes'

local txn = {}

-- The kinds of proto/txnpb.proto.
local VERSION, ABSENT, EXISTS, VALUE, RANGE, UNCHANGED, EXPIRY = 1, 2, 3, 4, 5, 6, 8
local PUT, DELETE, ADD, TOUCH, EXPIRE = 1, 2, 3, 4, 6
local STAMP_OF_READ = 1 -- as the version of a check
local PAGE_ROWS = 1000
local ATTEMPTS_MAX, PATIENCE_MS = 100, 5000 -- the first counts on stores of release 0.7, which tell no time

---@alias ConsoleCall fun(name: string, arguments: table): any  host.call for one namespace

---@class ConsoleTransaction
---@field call ConsoleCall
---@field reads table[]
---@field conditions table[]
---@field rows table<string, table>  what gets have read
---@field writes table<string, table>
---@field last table  the result of the last txn.commit of any attempt
local Tx = {}
Tx.__index = Tx

local ended = { __index = function() error('the transaction has ended', 0) end }

---Returns `given`, or an empty table for nil. Raises an error if it has a field that is not among `names`.
---@param given table?
---@param names string
---@return table
function txn.options(given, names)
  if type(given or {}) ~= 'table' then error('the options are a table with: ' .. names, 0) end
  for name in pairs(given or {}) do
    if not (' ' .. names .. ' '):find(' ' .. tostring(name) .. ' ', 1, true) then
      error(('there is no option %s, only: %s'):format(tostring(name), names), 0)
    end
  end
  return given or {}
end

---@param x any  a key or a value
---@return string
local function text(x)
  if type(x) == 'number' then return ('%.17g'):format(x) end
  return type(x) == 'string' and x or error('keys and values are strings, not ' .. type(x), 0)
end

---@param a string
---@param b string
---@return string
local function sum(a, b)
  local x, y = tonumber(a:match '^%-?%d+$' or ''), tonumber(b:match '^%-?%d+$' or '')
  if not x or not y then error('NOT_A_NUMBER: only whole decimal numbers can be added', 0) end
  if math.abs(x) + math.abs(y) >= 2 ^ 53 then error('OVERFLOW: the console computes with numbers below 2^53', 0) end
  return text(x + y)
end

---Returns a row as it is after a write.
---@param row table  without `value` if the key is absent
---@param write table?
---@return table
local function overlay(row, write)
  if not write or write.kind == TOUCH then return row end
  if write.kind == EXPIRE then return { key = write.key, value = row.value } end
  return { key = write.key, value = write.kind == ADD and sum(row.value or '0', write.delta) or write.value }
end

---@param key string
---@return string? value, any version
function Tx:cas_get(key)
  key = text(key)
  if not self.rows[key] then
    local page = self.call('txn.read', { key = key })
    local row = page.rows[1]
    self.rows[key] = row or {}
    table.insert(self.reads, row and { kind = VERSION, key = key, version = row.version }
      or { kind = UNCHANGED, key = key, read_stamp = page.read_stamp, version = STAMP_OF_READ })
  end
  local row = overlay(self.rows[key], self.writes[key])
  return row.value, row.version
end

---@param key string
---@return string?
function Tx:get(key) return (self:cas_get(key)) end

---@param keys string[]
---@return table<string, string> values  by key; absent keys are left out
function Tx:get_many(keys)
  if type(keys) ~= 'table' then error('get_many takes a list of keys, not a ' .. type(keys), 0) end
  local values = {}
  for _, key in ipairs(keys) do values[key] = self:get(key) end
  return values
end

---@param key string
---@return number? ms  that the key or its lease has left; math.huge: it does not expire; nil: it is absent
function Tx:ttl(key)
  key = text(key)
  if not self:get(key) then return nil end
  local row, write = self.rows[key], self.writes[key]
  local expiry = write and write.kind ~= TOUCH and not (write.keeps and row.value) and write or row
  if expiry.lease_key then
    local _, version = self:cas_get(expiry.lease_key)
    return tostring(version) == tostring(expiry.lease_version) and self:ttl(expiry.lease_key) or 1
  end
  if not expiry.expires then return expiry.ttl_ms or math.huge end
  table.insert(self.reads, { kind = EXPIRY, key = key, version = row.expires })
  return math.max(row.ttl_ms, write and write.kind == TOUCH and write.ttl_ms or 0)
end

---Returns the rows of a page with the transaction's writes, in the order of the scan.
---@param tx ConsoleTransaction
---@param page table
---@param covered { key: string, end_key: string? }
---@param reverse boolean?
---@return table[]
local function merged(tx, page, covered, reverse)
  local by_key, rows = {}, {}
  for _, row in ipairs(page.rows) do by_key[row.key] = row end
  for key, write in pairs(tx.writes) do
    if key >= covered.key and (not covered.end_key or key < covered.end_key) then by_key[key] = overlay(by_key[key] or {}, write) end
  end
  for _, row in pairs(by_key) do rows[#rows + 1] = row.value and row end
  table.sort(rows, function(a, b) return (reverse and b or a).key < (reverse and a or b).key end)
  return rows
end

---@param given? { prefix: string?, from: string?, to: string?, limit: integer?, reverse: boolean? }
---@return table[] rows  with key, value and version
function Tx:scan(given)
  local range = txn.options(given, 'prefix from to limit reverse')
  local prefix, from, to = text(range.prefix or ''), text(range.from or ''), range.to and text(range.to)
  local head, last = prefix:match '^(.*)([^\255])\255*$'
  local prefix_end = head and head .. string.char(last:byte() + 1)
  if from < prefix then from = prefix end
  if prefix_end and (not to or to > prefix_end) then to = prefix_end end
  local rows, limit = {}, range.limit ~= 0 and range.limit or math.huge
  while #rows < limit and (not to or from < to) do
    local page = self.call('txn.read', { from = from, to = to, reverse = range.reverse, limit = math.min(limit - #rows, PAGE_ROWS) })
    local check = { kind = RANGE, key = from, end_key = to, read_stamp = page.read_stamp, version = STAMP_OF_READ }
    if page.next and range.reverse then check.key, to = page.next, page.next end
    if page.next and not range.reverse then check.end_key, from = page.next, page.next end
    table.insert(self.reads, check)
    for _, row in ipairs(merged(self, page, check, range.reverse)) do rows[#rows + 1] = #rows < limit and row or nil end
    if not page.next then break end
  end
  return rows
end

---Makes `write` one write that has the effect of `old`, and then its own.
---@param old table
---@param write table
local function combine(old, write)
  if (old.kind == TOUCH) ~= (write.kind == TOUCH) then error('a transaction cannot both touch and write a key', 0) end
  if write.keeps and old.kind ~= DELETE then
    write.ttl_ms, write.lease_key, write.lease_version = old.ttl_ms, old.lease_key, old.lease_version
  end
  write.keeps = write.keeps and old.keeps
  if write.kind == EXPIRE then
    if old.kind == DELETE then error('NOT_FOUND: the transaction has deleted the key whose expiry was to be changed', 0) end
    write.kind, write.value, write.delta = old.kind, old.value, old.delta
  elseif write.kind == ADD and (old.kind == PUT or old.kind == DELETE) then
    write.kind, write.value, write.delta = PUT, sum(old.value or '0', write.delta), nil
  elseif write.kind == ADD then
    write.delta = sum(old.delta or '0', write.delta)
  end
  if write.kind == ADD and not (write.keeps or write.ttl_ms or write.lease_key) then
    error('a transaction cannot both add to a key and remove its expiry: get the key, and put the sum', 0)
  end
end

---@param tx ConsoleTransaction
---@param write table  with `keeps` if a key with a value keeps its expiry
local function keep(tx, write)
  if tx.writes[write.key] then combine(tx.writes[write.key], write) end
  -- An add without an expiry keeps the key's anyway, also on nodes that do not know the field.
  write.keep_expiry = write.keeps and (write.kind ~= ADD or (write.ttl_ms or write.lease_key) ~= nil) or nil
  tx.writes[write.key] = write
end

---@param lease any
---@return ConsoleLease
local function as_lease(lease)
  if type(lease) ~= 'table' or not lease.key or not lease.token then error('a lease comes from db:lease or db:lock', 0) end
  return lease
end

---@alias ConsoleExpiry { ttl_ms: integer?, lease: ConsoleLease?, keep: boolean? }

---@param write table
---@param given ConsoleExpiry?
---@return table write
local function with_expiry(write, given)
  local expiry = txn.options(given, write.kind == EXPIRE and 'ttl_ms lease' or 'ttl_ms lease keep')
  local lease = expiry.lease and as_lease(expiry.lease) or {}
  write.ttl_ms, write.lease_key, write.lease_version = expiry.ttl_ms, lease.key, lease.token
  -- math.huge, as from ttl(), is no expiry. But an addition without one would keep that of its key.
  if write.ttl_ms == math.huge and (expiry.keep or write.kind ~= ADD) then write.ttl_ms = nil end
  write.keeps = (expiry.keep or write.kind == ADD and not (expiry.ttl_ms or expiry.lease)) and true or nil
  return write
end

---@param key string
---@param value string|number
---@param given ConsoleExpiry?
function Tx:put(key, value, given) keep(self, with_expiry({ kind = PUT, key = text(key), value = text(value) }, given)) end

---@param key string
---@param given ConsoleExpiry?  nil: the key stays
function Tx:expire(key, given) keep(self, with_expiry({ kind = EXPIRE, key = text(key) }, given)) end

---@param key string
function Tx:delete(key) keep(self, { kind = DELETE, key = text(key) }) end

---@param key string
---@param delta integer
---@param given ConsoleExpiry?  nil: the key keeps its own
function Tx:add(key, delta, given)
  local write = { kind = ADD, key = text(key), delta = sum('0', text(delta)) }
  keep(self, with_expiry(write, given))
end

---@param key string
---@param ttl_ms integer
function Tx:touch(key, ttl_ms) keep(self, { kind = TOUCH, key = text(key), ttl_ms = ttl_ms }) end

---@param key string
---@param given { version: any, value: string?, exists: boolean? }
function Tx:check(key, given)
  local wanted = txn.options(given, 'version value exists')
  if not (wanted.version or wanted.value) and wanted.exists == nil then error('a check needs version, value or exists', 0) end
  if wanted.version then table.insert(self.conditions, { kind = VERSION, key = text(key), version = wanted.version }) end
  if wanted.value then table.insert(self.conditions, { kind = VALUE, key = text(key), value = text(wanted.value) }) end
  if wanted.exists ~= nil then table.insert(self.conditions, { kind = wanted.exists and EXISTS or ABSENT, key = text(key) }) end
end

---@param lease ConsoleLease
function Tx:check_lease(lease) self:check(as_lease(lease).key, { version = lease.token }) end

---Returns the result of txn.commit; nil if a read is outdated. Raises an error if a condition is false.
---@param tx ConsoleTransaction
---@return table?
local function commit(tx)
  local checks, writes = {}, {}
  for i, read in ipairs(tx.reads) do checks[i] = read end
  for _, condition in ipairs(tx.conditions) do checks[#checks + 1] = condition end
  for _, write in pairs(tx.writes) do writes[#writes + 1] = write end
  local result = #checks + #writes > 0 and tx.call('txn.commit', { checks = checks, writes = writes, place = tx.last.place }) or {}
  tx.last = result
  if not result.failed_check then return result end
  if result.failed_check <= #tx.reads then return nil end
  local key = ('%q'):format(checks[result.failed_check].key):gsub('\n', 'n') -- %q keeps a line end, after a backslash
  error(('CONFLICT: the condition on %s is false; nothing was written'):format(key), 0)
end

---@return table
local function pack(...) return { n = select('#', ...), ... } end

---Runs `body` until its reads hold at the commit. If it raises an error, or returns nil or false and a reason, nothing is written.
---That too counts only if the reads hold: it may come from values that were never true together.
---@param call ConsoleCall
---@param body fun(tx: ConsoleTransaction): ...
---@return table committed  the result of txn.commit
---@return any ...  the results of `body`
function txn.run(call, body)
  local last, attempts, began_ms = {}, 0, nil
  repeat
    local tx = setmetatable({ call = call, reads = {}, conditions = {}, rows = {}, writes = {}, last = last }, Tx)
    local results = pack(pcall(body, tx))
    setmetatable(tx, ended)
    if results.n == 3 and not results[2] and results[3] == nil then
      results = { false, 'the reason in `return nil, reason` is nil, which aborts nothing: give one, or return a single nil' }
    end
    if not results[1] or (not results[2] and results[3] ~= nil) then tx.conditions, tx.writes = {}, {} end
    local ok, committed, code = error_codes.try(commit, tx)
    if not ok then
      if code ~= 'CONFLICT' then error(committed, 0) end
      tx.conditions, tx.writes, results = {}, {}, { false, committed }
      committed = commit(tx)
    end
    if committed and not results[1] then error(results[2], 0) end
    if committed then return committed, unpack(results, 2, results.n) end
    last, attempts = tx.last, attempts + 1
    local now_ms = last.failed_at_ms
    began_ms = began_ms or now_ms
  until now_ms and now_ms - began_ms >= PATIENCE_MS or not now_ms and attempts >= ATTEMPTS_MAX
  error(("ABORTED: others have changed the transaction's keys in each of %d attempts"):format(attempts), 0)
end

return txn
