-- flotilla: lib/requests.lua
-- Transactions, watches and queries of assertions for host.call. The node takes the fields of a request message, sends
-- it as a client would, and returns the fields of the response (proto/txnpb.proto, proto/assertpb.proto). This file
-- gives them the arguments and results that scripts know. Every host.call has the shipped file, whatever the policy has.

local requests = {}

local STAMPS_PER_MS = 65536
local EVENT_KINDS = { 'put', 'delete', 'expire' }
local COUNT_MAX, POLL_MS_MAX, U64_MAX = 2 ^ 32 - 1, 1000, '18446744073709551615'
-- A stamp that cannot be read must not count as "now". It becomes one of these, which the node refuses.
local TOO_OLD, IN_FUTURE = '1', U64_MAX

---@param why string
local function refuse(why, ...) error('INVALID_ARGUMENT: ' .. why:format(...), 0) end

---@param x any
---@return string? text  nil: it is empty, or no text
local function filled(x) return type(x) == 'string' and x ~= '' and x or nil end

---@param t table
---@return boolean
local function is_list(t)
  for key in pairs(t) do
    if type(key) ~= 'number' then return false end
  end
  return #t > 0
end

---@param x any
---@return string? digits  nil: it is no exact whole number
local function whole(x)
  if type(x) == 'number' then return x >= 0 and x <= 2 ^ 53 and x % 1 == 0 and ('%.0f'):format(math.abs(x)) or nil end
  local digits = tostring(x):match(type(x) == 'cdata' and '^%d+' or '^%d+$') -- specs have LuaJIT's 5ULL
  return digits and (#digits < #U64_MAX or #digits == #U64_MAX and digits <= U64_MAX) and digits or nil
end

---@param x any
---@param max number?
---@return number
local function count(x, max) return math.min(tonumber(whole(x) or 0) or 0, max or COUNT_MAX) end

---@param x any
---@return string?
local function stamp(x)
  if x == nil then return nil end
  return count(x) > 0 and whole(x) or TOO_OLD
end

---Returns a table with those of the named fields that are not nil. It is shown in this order. Removes the other names.
---@alias Requests.Pick fun(fields: table, names: string[]): table

---@type table<string, fun(given: table, send: (fun(request: table): table), pick: Requests.Pick): table>
local commands = {}

-- The rows of a scan share these lists, which saves a session's memory.
local ROW = { 'key', 'value', 'version' }
local EXPIRING_ROW = { 'key', 'value', 'version', 'expires', 'ttl_ms' }
local LEASED_ROW = { 'key', 'value', 'version', 'lease_key', 'lease_version' }

---@param row table  a TxnRow
---@param pick Requests.Pick
---@return table
local function row_of(row, pick)
  if whole(row.expires) ~= '0' then
    row.ttl_ms = count(row.ttl_ms, math.huge)
    return pick(row, EXPIRING_ROW)
  end
  if row.lease_key ~= '' then return pick(row, LEASED_ROW) end
  return pick(row, ROW)
end

commands['txn.read'] = function(given, send, pick)
  local request = { key = filled(given.key), limit = count(given.limit), reverse = given.reverse == true, snapshot = stamp(given.snapshot) }
  if given.key == nil then
    request.key, request.end_key = filled(given.from), filled(given.to)
    if not request.end_key then request.unbounded = true end
  end
  local page = send(request)
  for i, row in ipairs(page.rows) do page.rows[i] = row_of(row, pick) end
  if page.more then page.next = page.next_key end
  return pick(page, { 'rows', 'read_stamp', 'next' })
end

commands['txn.commit'] = function(given, send, pick)
  if type(given.checks) ~= 'table' or type(given.writes) ~= 'table' then refuse 'checks and writes must be lists' end
  for _, check in ipairs(given.checks) do
    if type(check) == 'table' and check.end_key == false then check.end_key = nil end -- from scan { to = false }
  end
  for _, write in ipairs(given.writes) do
    -- the node's refusal has the limits
    if type(write) == 'table' and write.ttl_ms ~= nil and not whole(write.ttl_ms) then write.ttl_ms = 0 end
  end
  local place = whole(given.place)
  local result = send { checks = given.checks, writes = given.writes, context = place and { place = place } }
  local is_conflict = result.status.code ~= 0
  result.failed_check = is_conflict and result.failed_check + 1 or nil
  if whole(result.place) == '0' then result.place = nil end
  result.failed_at_ms = result.place and math.floor(tonumber(whole(result.hlc)) / STAMPS_PER_MS)
  return pick(result, { 'version', 'sum', 'failed_check', 'place', 'failed_at_ms' })
end

commands['txn.snapshot'] = function(given, send, pick)
  return pick(send { at = stamp(given.at), ago_ms = count(given.ago_ms) }, { 'stamp' })
end

---@param event table  a WatchEvent
---@param pick Requests.Pick
---@return table
local function change_of(event, pick)
  event.kind, event.key = EVENT_KINDS[event.kind], filled(event.key)
  if event.kind ~= 'put' then event.value = nil end
  if not event.has_previous then event.previous = nil end
  return pick(event, { 'kind', 'key', 'value', 'previous', 'version', 'stamp', 'catch_up' })
end

commands['txn.history'] = function(given, send, pick)
  local page = send { key = filled(given.key), limit = count(given.limit), cursor = filled(given.cursor) }
  for i, event in ipairs(page.changes) do page.changes[i] = change_of(event, pick) end
  page.cursor = filled(page.cursor)
  return pick(page, { 'changes', 'cursor' })
end

commands['watch.poll'] = function(given, send, pick)
  local page = send {
    key = filled(given.from), end_key = filled(given.to), whole_range = true,
    mark = given.mark == nil and 0 or whole(given.mark) or IN_FUTURE,
    every_change = given.every_change == true, want_previous = given.previous == true,
    wait_ms = count(given.wait_ms, POLL_MS_MAX),
  }
  for i, event in ipairs(page.events) do
    event.catch_up = page.catch_up
    page.events[i] = change_of(event, pick)
  end
  return pick(page, { 'mark', 'events' })
end

local TEXT = { type = 'string', what = 'a text' }
local QUERY = {
  subject = TEXT, predicate = TEXT, namespace = TEXT,
  after = { type = 'string', what = 'the `next` value of the previous page' },
  oldest_first = { type = 'boolean', what = 'true or false' },
  limit = { type = 'number', what = 'a number' },
  at = { what = 'a stamp in quotes, because a Lua number cannot hold all its digits' },
}

-- No misspelt or empty argument is ignored: the script would get other assertions than it has asked for.
commands['assertion.query'] = function(given, send)
  for name, value in pairs(given) do
    local wanted = QUERY[name]
    if not wanted then refuse('a query has no argument %q: see help()', tostring(name):sub(1, 100)) end
    if not (type(value) == wanted.type or name == 'at' and whole(value)) then refuse('%s must be %s', name, wanted.what) end
  end
  if given.subject == '' then refuse 'the subject is empty' end
  if given.predicate == '' then refuse 'the predicate is empty' end
  local limit = given.limit or 0
  return send {
    subject = given.subject, predicate = given.predicate, oldest_first = given.oldest_first, after = given.after,
    from = stamp(given.at), limit = limit >= 1 and limit < COUNT_MAX and math.floor(limit) or nil,
  }
end

---Returns a function like `call` that also has the commands of this file.
---@param call fun(name: string, arguments: table?): any
---@param set_order? fun(names: string[], fields: table)
---@return fun(name: string, arguments: table?): any
function requests.with_messages(call, set_order)
  ---@type Requests.Pick
  local function pick(fields, names)
    local picked = {}
    for i = #names, 1, -1 do
      local value = fields[names[i]]
      if value == nil then table.remove(names, i) else picked[names[i]] = value end
    end
    if set_order then set_order(names, picked) end
    return picked
  end

  return function(name, arguments)
    local given = arguments or {}
    -- a tail call: its error names the line of the caller
    if not commands[name] or type(given) ~= 'table' or is_list(given) then return call(name, arguments) end
    ---@param request table
    ---@return table response
    local function send(request)
      -- The audit log shows the script's own arguments. Those of a commit are the fields, and too many to pass twice.
      local passed = request
      if name ~= 'txn.commit' then
        passed = {}
        for key, value in pairs(given) do passed[key] = value end
        passed.request_fields = request
      end
      passed.namespace = given.namespace
      local ok, response = pcall(call, name, passed)
      return ok and response or error(response, 0)
    end
    local ok, result = pcall(commands[name], given, send, pick)
    if not ok then error(result, 2) end
    return result
  end
end

return requests
