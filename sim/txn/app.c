/* The app of the callers. Its procedures carry out a plan, which is a list of steps, and report what they have seen:
 *
 *   <2 2 1700000000000 18f3a2 48 r 4 77 1234 d 4>
 *
 * The tags of two files, tx.now, tx:unique(), a bit for each key of its region (0: it may have left that), and notes:
 *
 *   r KEY VALUE VERSION   it has read this; 0 0: the key is absent       t KEY   it has touched the key
 *   d KEY                 it has deleted the value that it has read      c KEY   it has cancelled a timer
 *   v KEY VALUE           it has read this without a version; 0: absent
 *   e KEY TIME            the value that it has read expires then        E KEY TIME   the same after its touch
 *
 * Most steps have several ways to the same effect. A number that they get anyway chooses one.
 *
 * What only a procedure can check ends in an error without a report, or in a value that is no number. */
#include "load_int.h"

#include "base/value.h"

static const char steps[] =
    "local steps = {}\n"
    "local function text(n) return n < 9 and ('012345678'):sub(n + 1, n + 1) or ('%.0f'):format(n) end\n"
    "local function name(tx, run, key)\n"
    "  run.is_far = run.is_far or not tx:is_near(key < 8 and text(key) or '\\255')\n"
    "  return key < 8 and text(key) or nil\n"
    "end\n"
    "local function note(run, ...) run[#run + 1] = table.concat({ ... }, ' ') end\n"
    "local function saw(run, key, value, version)\n"
    "  if run.own[key] ~= nil then return assert(run.own[key] == (value or false), 'not its own write') end\n"
    "  assert(run.values[key] == nil or run.values[key] == (value or false), 'two values of a key')\n"
    "  run.values[key] = value or false\n"
    "  if version == false then return note(run, 'v', key, value or 0) end\n"
    "  note(run, 'r', key, value or 0, value and tostring(version):match '%d+' or 0)\n"
    "end\n"
    "local function get(tx, run, key)\n"
    "  local value, version = tx:cas_get(name(tx, run, key))\n"
    "  assert(not run.ends[key] or run.ends[key] <= tx:expiry(text(key)), 'not its own expiry')\n"
    "  saw(run, key, value, version)\n"
    "  return value\n"
    "end\n"
    "local function expiry(tx, run, key, kind, way)\n"
    "  local value, ttl = get(tx, run, key), way % 2 == 0 and tx:ttl(text(key))\n"
    "  local time = way % 2 == 1 and tx:expiry(text(key)) or ttl and ttl < math.huge and tx.now + ttl or nil\n"
    "  assert(way % 2 == 1 or not ttl == not value, 'a time to live without a value')\n"
    "  if ttl == 1 then time = tx:expiry(text(key)) assert(time - tx.now <= 1, 'too short a life') end\n"
    "  if value and run.own[key] == nil then note(run, kind, key, text(time or 2 ^ 48 - 1)) end\n"
    "end\n"
    "local function scan(tx, run, from, to, limit, reverse, way)\n"
    "  local range = { from = name(tx, run, from), to = name(tx, run, to), limit = limit, reverse = reverse == 1 }\n"
    "  if way == 1 and to == from + 1 then range.prefix, range.from, range.to = range.from end\n"
    "  if way == 2 and limit == 1 then range.bytes, range.limit = 1 end\n"
    "  local rows, is_cut = tx:scan(range)\n"
    "  assert(not range.bytes or is_cut == (#rows > 0), 'a scan ends without a cause')\n"
    "  local at = 1\n"
    "  for i = from, to - 1 do\n"
    "    local key = reverse == 1 and from + to - 1 - i or i\n"
    "    local row = rows[at] and tonumber(rows[at].key) == key and rows[at] or {}\n"
    "    saw(run, key, row.value, row.version)\n"
    "    at = at + (row.value and 1 or 0)\n"
    "    if at > limit then break end\n"
    "  end\n"
    "  assert(at == #rows + 1, 'a row too many')\n"
    "  return rows\n"
    "end\n"
    "local function delete(tx, run, key, existed)\n"
    "  if existed and #run % 2 == 0 then\n"
    "    assert(tx:delete_range { prefix = text(key), limit = 1 + key % 2 } == 1, 'not its one key')\n"
    "  else\n"
    "    tx:delete(text(key))\n"
    "  end\n"
    "  run.own[key] = false\n"
    "  if existed then note(run, 'd', key) end\n"
    "end\n"
    "local function put(tx, run, key, value, life)\n"
    "  tx:put(name(tx, run, key), text(value), life)\n"
    "  run.own[key] = text(value)\n"
    "end\n"
    "function steps.get(...) get(...) end\n"
    "function steps.scan(...) scan(...) end\n"
    "function steps.review(tx, run, first, scans)\n"
    "  for i = first, first + 7 do\n"
    "    local key = i % 8\n"
    "    if run.values[key] ~= nil or run.own[key] ~= nil then\n"
    "      if scans == 1 then scan(tx, run, key, key + 1, 2, first % 2) else get(tx, run, key) end\n"
    "    end\n"
    "  end\n"
    "end\n"
    "function steps.values(tx, run, key, other)\n"
    "  local a, b = name(tx, run, key), name(tx, run, other)\n"
    "  local values = a == b and { [a] = tx:get(a) } or tx:get_many { a, b }\n"
    "  saw(run, key, values[a], false)\n"
    "  saw(run, other, values[b], false)\n"
    "end\n"
    "function steps.expiry(tx, run, key, way) expiry(tx, run, key, run.touched[key] and 'E' or 'e', way) end\n"
    "function steps.check(tx, run, key, version, value, way)\n"
    "  key = name(tx, run, key)\n"
    "  if way == 0 then tx:check_lease { key = key, token = version } else tx:check(key, { version = version }) end\n"
    "  if way > 1 then tx:check(key, way == 2 and { value = value } or { exists = true }) end\n"
    "end\n"
    "function steps.deny(tx, run, key, way)\n"
    "  local value, version = tx:cas_get(name(tx, run, key))\n"
    "  if way == 0 then return tx:check_lease { key = text(key), token = value and 1 or version } end\n"
    "  tx:check(text(key), ({ { version = value and 0 or 1 }, { value = value and value .. 0 or '' }, { exists = not value } })[way])\n"
    "end\n"
    "function steps.put(tx, run, key, value, ttl_ms)\n"
    "  local way, life = value % 8, ttl_ms and { ttl_ms = ttl_ms }\n"
    "  if way == 0 then\n"
    "    put(tx, run, key, value, ttl_ms and { expires_ms = tx.now + ttl_ms } or { ttl_ms = math.huge })\n"
    "    assert(tx:ttl(text(key)) == (ttl_ms or math.huge), 'not its own time to live')\n"
    "  elseif way == 1 then\n"
    "    put(tx, run, key, value, not life and { ttl_ms = 1 } or nil)\n"
    "    tx:expire(text(key), life)\n"
    "  elseif way == 2 and get(tx, run, key) then\n"
    "    tx:expire(text(key), life)\n"
    "    put(tx, run, key, value, { keep = true, ttl_ms = 1 })\n"
    "  else\n"
    "    put(tx, run, key, value, way == 2 and { keep = true, ttl_ms = ttl_ms } or life)\n"
    "  end\n"
    "  run.ends[key] = ttl_ms and tx.now + ttl_ms\n"
    "end\n"
    "function steps.either(tx, run, a, b, value) put(tx, run, tx.now % 2 == 0 and a or b, value) end\n"
    "function steps.attach(tx, run, key, value, lease, token)\n"
    "  put(tx, run, key, value, { lease = { key = name(tx, run, lease), token = token } })\n"
    "end\n"
    "function steps.add(tx, run, key, delta)\n"
    "  if delta % 4 == 0 then\n"
    "    run.own[key] = tostring(i64(get(tx, run, key) or 0) + delta):match '%d+'\n"
    "    return tx:put(text(key), run.own[key], { keep = true })\n"
    "  end\n"
    "  run.own[key] = tostring(i64(tx:add(name(tx, run, key), delta))):match '%d+'\n"
    "  get(tx, run, key)\n"
    "end\n"
    "function steps.delete(tx, run, key) delete(tx, run, key, get(tx, run, key)) end\n"
    "function steps.touch(tx, run, key, ttl_ms, way)\n"
    "  if way > 0 then expiry(tx, run, key, 'e', way) end\n"
    "  if get(tx, run, key) then tx:touch(text(key), ttl_ms) note(run, 't', key) end\n"
    "  run.touched[key] = true\n"
    "  if way > 0 then expiry(tx, run, key, 'E', way) end\n"
    "end\n"
    "function steps.take(tx, run, from, to, reverse)\n"
    "  local row = to == from + 1 and reverse == 0 and { key = get(tx, run, from) and from }\n"
    "    or scan(tx, run, from, to, 1, reverse)[1] or {}\n"
    "  if not row.key then return 'wait' end\n"
    "  delete(tx, run, tonumber(row.key), true)\n"
    "end\n"
    "function steps.schedule(tx, run, request, key, delay_ms, ...)\n"
    "  tx:schedule(name(tx, run, key), text(delay_ms) .. 'ms', 'ring', request, tx.now + delay_ms, key, delay_ms, ...)\n"
    "end\n"
    "function steps.cancel(tx, run, key) if tx:cancel(name(tx, run, key)) then note(run, 'c', key) end end\n"
    "function steps.pad(_, run, bytes) run.padding = ('x'):rep(bytes) end\n"
    "function steps.refuse() return 'refuse' end\n"
    "function steps.fail() return 'fail' end\n"
    "function steps.loop() while true do end end\n"
    "function steps.devour(tx) while true do tx:get '0' end end\n"
    "function steps.run(tag, tx, ...)\n"
    "  local run, ending = { tag, TAG, text(tx.now), tx:unique(), 0, own = {}, ends = {}, values = {}, touched = {} }, nil\n"
    "  for _, step in ipairs { ... } do ending = ending or steps[step[1]](tx, run, unpack(step, 2)) end\n"
    "  for key = 0, run.is_far and -1 or 7 do run[5] = run[5] + (tx:is_near(text(key)) and 2 ^ key or 0) end\n"
    "  local report = '<' .. table.concat(run, ' ') .. '>'\n"
    "  if ending == 'wait' then return tx:wait() end\n"
    "  if ending == 'fail' then error(report) end\n"
    "  if ending == 'refuse' then return nil, report end\n"
    "  return report, run.padding\n"
    "end\n"
    "return steps\n";

static const char plan[] = "local steps = require 'lib.steps'\n"
                           "return function(...) return steps.run(TAG, ...) end\n";

static const char look[] =
    "local steps = require 'lib.steps'\n"
    "return { read_only = true, run = function(...) return steps.run(TAG, ...) end }\n";

/* For the readers. */
static const char report[] =
    "return { snapshot = true, run = function(tx)\n"
    "  local rows, results = {}, {}\n"
    "  for _, row in ipairs(tx:scan { from = '3', reverse = tx.now % 2 == 0 }) do rows[row.key] = row end\n"
    "  for key = 0, 7 do\n"
    "    local row = rows[tostring(key)] or {}\n"
    "    if key < 3 then row.value, row.version = tx:cas_get(tostring(key)) end\n"
    "    results[2 * key + 1], results[2 * key + 2] = row.value and tostring(row.version):match '%d+' or '0', row.value or ''\n"
    "  end\n"
    "  return unpack(results)\n"
    "end }\n";

/* Each run of a periodic timer is a request of its own, with the next number. */
static const char ring[] =
    "local steps = require 'lib.steps'\n"
    "return function(tx, request, due, key, delay_ms, runs, fails_ms, refuses, adds, target, number)\n"
    "  if tx.now < due then return tx:put(tostring(target), 'a timer runs early') end\n"
    "  steps[adds == 1 and 'add' or 'put'](tx, { own = {}, ends = {}, values = {} }, target, number)\n"
    "  if runs > 1 then\n"
    "    steps.schedule(tx, {}, request + 1, key, delay_ms, runs - 1, 0, 0, adds, target, number + 1)\n"
    "  end\n"
    "  if tx.now < due + fails_ms then error 'not yet' end\n"
    "  if refuses == 1 then return nil, 'no' end\n"
    "end\n";

void sim_txn_app_files(unsigned tag, struct value *ret)
{
    static const char *const files[][2] = { { "lib/steps.lua", steps },
                                            { "procedures/look.lua", look },
                                            { "procedures/plan.lua", plan },
                                            { "procedures/report.lua", report },
                                            { "procedures/ring.lua", ring } };
    value_put_list(ret);
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        struct value *file = value_add(ret);
        struct buf text = { 0 };
        must_printf(&text, "local TAG = %u %s", tag, files[i][1]);
        value_put_map(file);
        value_set_text(file, "name", files[i][0]);
        value_put_bytes(value_set(file, "text"), buf_bytes(&text));
        buf_free(&text);
    }
}
