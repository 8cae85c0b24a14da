-- Submits signed assertions one after the other, and repeats each until a node acknowledges it. Each must get a greater
-- stamp than the one before. At the end, every acknowledged assertion must be stored once, with the stamp that it got.
--
--   luajit assertions.lua ENDPOINTS KEY_FILE RUN
--
-- Each RUN has its own subjects. The program submits assertions until its standard input is closed, or for a minute.
-- Then it checks them. It prints a line at the first acknowledgement, and a summary at the end.
local flotilla, assertion = require 'flotilla', require 'flotilla_assertion'
local ffi = require 'ffi'
ffi.cdef [[
struct assertions_poll { int fd; short events, revents; };
int poll(struct assertions_poll *, unsigned long, int);
]]
local endpoints, key, run = arg[1], assert(assertion.key(arg[2])), arg[3]
local SUBJECTS, PAUSE_MS, CHECK_S, DEADLINE = 10, 20, 20, os.time() + 60

local db, facts
-- Returns the result of f(), which uses the handles `db` and `facts`. If the request has failed, returns nil or false,
-- and the next call opens new handles and tries the next endpoint first.
local function try_request(f)
  db = db or flotilla.open { endpoint = endpoints, timeout_ms = 1000, connect_ms = 300 }
  facts = facts or db and db:namespace 'facts'
  local answer = facts and f()
  if not answer and db then
    db:close()
    db, facts = nil, nil
    endpoints = endpoints:gsub('^([^,]*),(.*)$', '%2,%1') -- moves the first endpoint to the end
  end
  return answer
end

local input = ffi.new('struct assertions_poll', 0, 1, 0) -- for poll(): the standard input, POLLIN
-- Waits PAUSE_MS. Returns false if the standard input is closed or the minute is over.
local function goes_on() return ffi.C.poll(input, 1, PAUSE_MS) == 0 and os.time() < DEADLINE end

-- `acknowledged`: assertion -> its stamp; `seen`: the last of these stamps
local acknowledged, count, tries, seen = {}, 0, 0, 0ULL
local record -- the assertion that is being submitted
while goes_on() do
  record = record or assert(key:sign {
    subject = ('%s:%d'):format(run, count % SUBJECTS), predicate = 'number', object = tostring(count),
  })
  tries = tries + 1
  local result = try_request(function()
    db:set_seen(seen) -- a new handle does not know the last stamp, and might get a lower one
    local results = facts:append_assertions { record }
    return results and not results[1].error and results[1]
  end)
  if result then
    -- This holds after a retry too: it may return the stamp of an earlier attempt, which was also sent after `seen`.
    assert(result.stamp > seen, 'a later assertion has no greater stamp')
    acknowledged[record], seen, count, record = result.stamp, result.stamp, count + 1, nil
    if count == 1 then
      print 'begun'
      io.flush()
    end
  end
end

-- Returns all assertions of a subject; nil: a request has failed, or a shard did not answer.
local function find(subject)
  local found, after = {}, nil
  repeat
    local page = facts:find_assertions { subject = subject, after = after, limit = 1000 }
    if not page then return nil end
    for _, one in ipairs(page) do found[#found + 1] = one end
    after = page.next
  until not page.more
  return found
end

local stored, check_deadline = 0, os.time() + CHECK_S
for i = 0, SUBJECTS - 1 do
  local subject = ('%s:%d'):format(run, i)
  local found
  repeat found = try_request(function() return find(subject) end) until found or os.time() > check_deadline
  for _, one in ipairs(assert(found, 'no node returns the assertions')) do
    -- `record` is nil, or the last assertion if no node has acknowledged it. That assertion may be stored or not.
    assert(one.record == record or acknowledged[one.record] == one.stamp, 'an assertion has another stamp, or is there twice')
    if one.record ~= record then
      acknowledged[one.record] = nil
      stored = stored + 1
    end
  end
end
assert(stored == count, 'acknowledged assertions are missing')
assert(count > 0, 'void: no assertion was acknowledged')
print(('%d assertions in %d attempts'):format(count, tries))
