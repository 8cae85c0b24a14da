-- Flotilla for LuaJIT: calls libflotilla by the FFI.
--
--   local flotilla = require 'flotilla'
--   local db = assert(flotilla.open { endpoint = '127.0.0.1:7700,127.0.0.1:7701' })
--   assert(db:put('k', 'v'))
--   print(db:get('k'))                        --> v
--   local version, err = db:cas_put('counter', 0, '1')
--   if err and err.code == 'CONFLICT' then print(err.version, err.value) end
--
-- Keys and values are strings. Versions and timestamps are uint64_t (cdata: 1ULL); as arguments they may be numbers
-- too. A call that fails returns nil and an error: a table with `code` ('UNDETERMINED'), `class` ('undetermined') and
-- `message`, and after a conflict also `version` and `value`. tostring(err) is a sentence. Wrong arguments raise an
-- error.
--
-- A handle belongs to one Lua state. Its methods wait for their results; to run many operations at once, use a queue.
-- A handle, scan or queue that is not closed is closed by the garbage collector.

local ffi = require 'ffi'

ffi.cdef [[
typedef struct flotilla flotilla_t;
typedef struct { int code; uint32_t backoff_ms; char message[500]; } flotilla_error_t;
typedef struct { const void *data; size_t len; } flotilla_bytes_t;
typedef struct { flotilla_bytes_t start, end_; uint64_t limit; uint32_t page; bool keys_only; } flotilla_range_t;
int flotilla_error_class(int code);
const char *flotilla_code_name(int code);
typedef struct flotilla_scan flotilla_scan_t;
typedef struct flotilla_batch flotilla_batch_t;
typedef struct flotilla_queue flotilla_queue_t;
typedef struct { bool found; uint64_t version; void *data; size_t len; } flotilla_value_t;
typedef struct {
    size_t size;
    const char *endpoint, *cluster_id, *identity;
    uint32_t timeout_ms, connect_ms, inflight_max;
    size_t queue_bytes_max;
    bool lazy;
    const char *cert_file, *key_file, *ca_file, *user, *password, *crl_file, *node_names, *zone; bool prefer_nearest;
} flotilla_options_t;
typedef struct { flotilla_bytes_t key, value; uint64_t version; } flotilla_row_t;
typedef struct {
    int kind; uint32_t ns; flotilla_bytes_t key, value; uint64_t expected; bool conditional, want_current;
    flotilla_batch_t *batch; uint32_t count, timeout_ms; const char *procedure;
} flotilla_op_t;
typedef struct {
    uint64_t tag; int code; uint32_t backoff_ms; const char *message; bool found;
    uint64_t version, hlc, first; flotilla_bytes_t value;
} flotilla_completion_t;

typedef struct {
    int code; uint8_t id[33]; uint64_t stamp; uint32_t shard; bool duplicate; uint32_t fault; char message[160];
} flotilla_appended_t;
typedef struct {
    const uint8_t *ids; size_t id_count; flotilla_bytes_t subject, predicate; bool oldest_first; uint32_t limit;
    uint64_t from; flotilla_bytes_t after;
} flotilla_assertion_filter_t;
typedef struct { flotilla_bytes_t record; uint64_t stamp; uint32_t shard; } flotilla_assertion_found_t;
typedef struct {
    flotilla_assertion_found_t *items; size_t count; bool more; flotilla_bytes_t next; uint32_t shards, *missing;
    size_t missing_count; void *memory;
} flotilla_assertion_page_t;

int flotilla_assertion_append(flotilla_t *db, uint32_t ns, const flotilla_bytes_t *records, size_t count,
                              flotilla_appended_t *results, flotilla_error_t *error);
int flotilla_assertion_query(flotilla_t *db, uint32_t ns, const flotilla_assertion_filter_t *query,
                             flotilla_assertion_page_t *ret, flotilla_error_t *error);
void flotilla_assertion_page_free(flotilla_assertion_page_t *page);
const char *flotilla_version(void);
void flotilla_value_free(flotilla_value_t *value);
void flotilla_free(void *memory);
int flotilla_open(const flotilla_options_t *options, flotilla_t **ret, flotilla_error_t *error);
void flotilla_close(flotilla_t *db);
void flotilla_set_timeout(flotilla_t *db, uint32_t timeout_ms);
void flotilla_set_staleness(flotilla_t *db, uint32_t max_age_ms);
void flotilla_set_at(flotilla_t *db, uint64_t stamp);
uint64_t flotilla_seen(const flotilla_t *db);
void flotilla_set_seen(flotilla_t *db, uint64_t stamp);
void flotilla_set_exactly_once(flotilla_t *db, bool on);
bool flotilla_set_trace(flotilla_t *db, const char *traceparent);
int flotilla_namespace_find(flotilla_t *db, const char *name, uint32_t *ret, flotilla_error_t *error);
int flotilla_namespace_create(flotilla_t *db, const char *name, const char *mode, uint32_t *ret, flotilla_error_t *error);
int flotilla_namespace_drop(flotilla_t *db, const char *name, flotilla_error_t *error);
int flotilla_raw_put(flotilla_t *db, uint32_t ns, flotilla_bytes_t key, flotilla_bytes_t value, flotilla_error_t *error);
int flotilla_get(flotilla_t *db, uint32_t ns, flotilla_bytes_t key, flotilla_value_t *ret, flotilla_error_t *error);
int flotilla_delete(flotilla_t *db, uint32_t ns, flotilla_bytes_t key, flotilla_error_t *error);
int flotilla_cas_put(flotilla_t *db, uint32_t ns, flotilla_bytes_t key, uint64_t expected, flotilla_bytes_t value,
                     uint64_t *version, flotilla_value_t *current, flotilla_error_t *error);
int flotilla_cas_get(flotilla_t *db, uint32_t ns, flotilla_bytes_t key, flotilla_value_t *ret, flotilla_error_t *error);
int flotilla_cas_delete(flotilla_t *db, uint32_t ns, flotilla_bytes_t key, const uint64_t *expected, uint64_t *version,
                        flotilla_value_t *current, flotilla_error_t *error);
int flotilla_scan(flotilla_t *db, uint32_t ns, const flotilla_range_t *range, flotilla_scan_t **ret, flotilla_error_t *error);
int flotilla_cas_scan(flotilla_t *db, uint32_t ns, const flotilla_range_t *range, flotilla_scan_t **ret, flotilla_error_t *error);
int flotilla_scan_reverse(flotilla_t *db, uint32_t ns, const flotilla_range_t *range, flotilla_scan_t **ret, flotilla_error_t *error);
int flotilla_cas_scan_reverse(flotilla_t *db, uint32_t ns, const flotilla_range_t *range, flotilla_scan_t **ret,
                              flotilla_error_t *error);
int flotilla_delete_range(flotilla_t *db, uint32_t ns, const flotilla_range_t *range, uint64_t *deleted, flotilla_error_t *error);
int flotilla_cas_delete_range(flotilla_t *db, uint32_t ns, const flotilla_range_t *range, uint64_t *deleted, flotilla_error_t *error);
bool flotilla_scan_next(flotilla_scan_t *scan, flotilla_row_t *row, flotilla_error_t *error);
void flotilla_scan_close(flotilla_scan_t *scan);
flotilla_batch_t *flotilla_batch_new(void);
void flotilla_batch_free(flotilla_batch_t *batch);
void flotilla_batch_clear(flotilla_batch_t *batch);
int flotilla_batch_put(flotilla_batch_t *batch, uint32_t ns, flotilla_bytes_t key, flotilla_bytes_t value);
int flotilla_batch_delete(flotilla_batch_t *batch, uint32_t ns, flotilla_bytes_t key);
int flotilla_batch_cas_put(flotilla_batch_t *batch, uint32_t ns, flotilla_bytes_t key, uint64_t expected, flotilla_bytes_t value);
int flotilla_batch_cas_delete(flotilla_batch_t *batch, uint32_t ns, flotilla_bytes_t key, const uint64_t *expected);
size_t flotilla_batch_count(const flotilla_batch_t *batch);
int flotilla_batch_commit(flotilla_t *db, flotilla_batch_t *batch, flotilla_error_t *error);
int flotilla_batch_result(const flotilla_batch_t *batch, size_t i, uint64_t *version);
int flotilla_get_tso(flotilla_t *db, uint32_t count, uint64_t *first, flotilla_error_t *error);
int flotilla_admin(flotilla_t *db, const char *verb, const char *arguments, char **result, flotilla_error_t *error);
int flotilla_queue_open(flotilla_t *db, flotilla_queue_t **ret, flotilla_error_t *error);
void flotilla_queue_close(flotilla_queue_t *queue);
int flotilla_queue_submit(flotilla_queue_t *queue, const flotilla_op_t *op, uint64_t tag, flotilla_error_t *error);
bool flotilla_queue_next(flotilla_queue_t *queue, int timeout_ms, flotilla_completion_t *ret);
size_t flotilla_queue_pending(const flotilla_queue_t *queue);
]]

-- $FLOTILLA_LIBRARY is the path of another library file, for tests of a build tree.
local is_loaded, lib = pcall(ffi.load, os.getenv 'FLOTILLA_LIBRARY' or 'libflotilla.so.0')
if not is_loaded then error(lib .. ': install the package libflotilla0, run `make install`, or set FLOTILLA_LIBRARY', 0) end

local CLASSES = { [0] = 'ok', 'retry_same', 'retry_route', 'final', 'undetermined' }
local bytes_t = ffi.typeof 'flotilla_bytes_t'
local u64_t = ffi.typeof 'uint64_t'

-- ---- Arguments and results ------------------------------------------------------------------------------------

-- Returns `s`. Raises an error if it is not a string. `what`: its name in the error; `level`: as for error().
local function text(what, s, level)
  if type(s) ~= 'string' then error(('%s must be a string, not %s'):format(what, type(s)), level or 3) end
  return s
end

-- Returns the C struct for a Lua string. It points to the bytes of the string, so the caller must keep the string.
local function bytes(what, s) return bytes_t(text(what, s, --[[ error level ]] 4), #s) end

-- Does nothing. Called with the strings that a C function has just used: without a use after the C call, the garbage
-- collector could free them before or during it.
local function keep_until_here(...) return ... end

-- Returns the table of options, or an empty one for nil. An unknown name raises an error: otherwise a misspelt option
-- would be ignored.
local function options_of(what, t, known, level)
  if t == nil then return {} end
  if type(t) ~= 'table' then error(('%s takes a table of options, not a %s'):format(what, type(t)), level) end
  for name in pairs(t) do
    if not known[name] then
      local names = {}
      for k in pairs(known) do names[#names + 1] = type(k) == 'string' and k or nil end
      table.sort(names)
      error(('%s: there is no option "%s"; the options are %s'):format(
        what, tostring(name), table.concat(names, ', ')), level)
    end
  end
  return t
end

-- Like options_of(), for a range. `{ prefix = variable }` with a variable that is nil must not mean all keys.
local function range_of(what, t, known, level)
  local range = options_of(what, t, known, level + 1)
  if t ~= nil and not (range.prefix or range.from or range.to or range.key) then
    error(what .. " needs prefix, from or to; all keys: prefix = ''", level)
  end
  return range
end

-- Converts a C number, such as 5000ULL or 5000LL, to a Lua number. Returns any other value as it is.
local function plain(v) return type(v) == 'cdata' and tonumber(v) or v end

-- Returns `v` rounded up to a whole number, because computed timeouts often have a fraction; nil: 0. Raises an error if
-- it does not fit into 32 bits.
local function u32(what, v, level)
  v = plain(v)
  if v ~= nil and (type(v) ~= 'number' or not (v >= 0 and v <= 2 ^ 32 - 1)) then
    error(('%s must be a whole number below 2^32, not %s'):format(what, tostring(v)), level or 3)
  end
  return math.ceil(v or 0) -- rounding down could give 0, which often selects a default
end

-- Converts `v` to a uint64_t. Raises an error if it is no whole number.
local function u64(what, v, level)
  if type(v) == 'number' and (v < 0 or v > 2 ^ 53 or v % 1 ~= 0) then
    error(('%s must be a whole number up to 2^53, or a uint64_t'):format(what), level or 3)
  end
  if type(v) ~= 'number' and not ffi.istype(u64_t, v) then
    error(('%s must be a uint64_t or a number, not %s'):format(what, type(v)), level or 3)
  end
  return u64_t(v)
end

local function string_of(b) return b.data ~= nil and ffi.string(b.data, b.len) or nil end

-- The metatable of errors.
local error_meta = { __tostring = function(e) return ('%s: %s'):format(e.code, e.message) end }
error_meta.__index = error_meta

---@class flotilla.Error
---@field code string such as 'CONFLICT'
---@field class string
---@field message string
---@field reason any of a call that was refused

---@return flotilla.Error
local function new_error(code, message, backoff_ms)
  return setmetatable({
    code = ffi.string(lib.flotilla_code_name(code)),
    number = code,
    class = CLASSES[lib.flotilla_error_class(code)],
    message = message,
    backoff_ms = backoff_ms,
  }, error_meta)
end

local function error_from(e) return new_error(e.code, ffi.string(e.message), tonumber(e.backoff_ms)) end

-- ---- Ownership of C objects -----------------------------------------------------------------------------------
--
-- A scan or queue must be closed before its handle, also if the garbage collector closes them. So its finalizer refers
-- to the cdata of the handle: LuaJIT keeps what a finalizer refers to until the finalizer has run. But when the Lua
-- state ends, finalizers run in any order. So the finalizer of a scan or queue skips the C close function if the handle
-- is closed already.

-- Puts `pointer`, a scan or queue, into a box: a C array with one element. Returns the box and its finalizer, which
-- both the method close() and the garbage collector call. The finalizer calls `close` with the pointer, unless the
-- handle is closed already. In both cases it then calls `after` (may be nil).
local function new_box(c_type, pointer, close, handle_box, after)
  local box = ffi.new(c_type .. '[1]', { pointer })
  local function finalize(b)
    if b[0] ~= nil and handle_box[0] ~= nil then close(b[0]) end
    b[0] = nil
    if after then after() end
  end
  return ffi.gc(box, finalize), finalize
end

-- Returns the C handle of a handle object. Raises an error if it is closed.
local function c_handle(self)
  local db = self.shared.box[0]
  if db == nil then error('the handle is closed', 3) end
  return db
end

-- Returns the first key after all keys that begin with `prefix`; nil: there is none.
local function key_after_prefix(prefix)
  local head = prefix:gsub('\255+$', '') -- the last byte will be increased, and 255 cannot be
  return head ~= '' and head:sub(1, -2) .. string.char(head:byte(-1) + 1) or nil
end

-- Returns the first key of a range and its end (exclusive); nil: no bound. LuaJIT compares strings byte by byte, as the
-- server does.
local function bounds_of(range)
  local from, to, prefix = range.from, range.to, range.prefix
  if prefix ~= nil then
    local first, after_prefix = text('prefix', prefix, --[[ error level ]] 6), key_after_prefix(prefix)
    if not from or from < first then from = first end
    if after_prefix and (not to or to > after_prefix) then to = after_prefix end
    if to and from > to then from = to end -- no key lies between them: an empty range
  end
  return from, to
end

-- Returns the C struct for a range, and the two strings to which it points.
local function c_range(range)
  local r = ffi.new 'flotilla_range_t' ---@type any
  local from, to = bounds_of(range)
  if from then r.start = bytes('from', from) end
  if to then r.end_ = bytes('to', to) end
  local limit = plain(range.limit) or 0
  if type(limit) == 'number' and limit > 2 ^ 53 then limit = 0 end -- no limit
  r.limit = u64('limit', type(limit) == 'number' and math.floor(limit) or limit, --[[ error level ]] 5)
  r.page = u32('page', range.page, --[[ error level ]] 5)
  r.keys_only = range.keys_only or false
  return r, from, to
end

local OK, CANCELLED, RESOURCE_EXHAUSTED, CONFLICT, TOO_LARGE = 0, 1, 8, 18, 19

local value_t = ffi.typeof 'flotilla_value_t'
local op_t = ffi.typeof 'flotilla_op_t'
local u64_box, u32_box = ffi.typeof 'uint64_t[1]', ffi.typeof 'uint32_t[1]'

-- Returns the value as a string and frees it. Returns nil if there is none, for example after a conflict with a deleted
-- key.
local function take_string(value)
  local s = value.found and value.data ~= nil and ffi.string(value.data, value.len) or nil
  lib.flotilla_value_free(value)
  return s
end

local function close_handle(box)
  if box[0] ~= nil then
    lib.flotilla_close(box[0])
    box[0] = nil
  end
end

-- Programs may have a copy of only this file, so the folder flotilla/ is loaded by the first call that needs it.
local function lazy(part, name) return function(...) return require('flotilla.' .. part)[name](...) end end

local handle_index = {
  transaction = lazy('txn', 'transaction'), increment = lazy('txn', 'increment'), leader = lazy('txn', 'leader'),
  watch = lazy('watch', 'open'), lease = lazy('lease', 'grant'), lock = lazy('lease', 'lock'), elect = lazy('lease', 'elect'),
  call = lazy('procedure', 'call'), ttl = lazy('txn', 'ttl'), expire = lazy('txn', 'expire'),
  snapshot = lazy('snapshot', 'snapshot'), history = lazy('snapshot', 'history'),
  append_assertions = lazy('assertions', 'append'), find_assertions = lazy('assertions', 'find'),
}
local handle_meta = { __index = handle_index }

-- Returns a handle object for the namespace with the id `ns`. Objects for several namespaces may use the same C handle:
-- `shared` holds that C handle, its error struct and its open scans and queues.
local function handle_of(shared, ns) return setmetatable({ shared = shared, ns = ns }, handle_meta) end

local flotilla = { version = ffi.string(lib.flotilla_version()) }

local OPEN_OPTIONS = {
  endpoint = true, cluster_id = true, identity = true, timeout_ms = true, connect_ms = true, inflight_max = true,
  queue_bytes_max = true, lazy = true, cert_file = true, key_file = true, ca_file = true,
  user = true, password = true, crl_file = true, node_names = true, zone = true, prefer_nearest = true,
}

--- Opens a handle. All fields are optional: endpoint, cluster_id, identity, timeout_ms, connect_ms, inflight_max,
--- queue_bytes_max, lazy, zone, prefer_nearest; cert_file, key_file, ca_file, crl_file, node_names for TLS; user and
--- password for a login. client.h explains them.
function flotilla.open(options)
  local o, e, ret = ffi.new 'flotilla_options_t', ffi.new 'flotilla_error_t', ffi.new 'flotilla_t *[1]'
  options = options_of('open', options, OPEN_OPTIONS, --[[ error level ]] 3)
  o.size = ffi.sizeof(o)
  o.endpoint = options.endpoint
  o.cluster_id = options.cluster_id
  local identity = options.identity or ('lua-flotilla/' .. flotilla.version)
  o.identity = identity
  o.timeout_ms = u32('timeout_ms', options.timeout_ms)
  o.connect_ms = u32('connect_ms', options.connect_ms)
  o.inflight_max = u32('inflight_max', options.inflight_max)
  o.queue_bytes_max = u64('queue_bytes_max', options.queue_bytes_max or 0)
  o.lazy = options.lazy or false
  o.cert_file, o.key_file, o.ca_file = options.cert_file, options.key_file, options.ca_file
  o.user, o.password, o.crl_file = options.user, options.password, options.crl_file
  o.node_names, o.zone = options.node_names, options.zone
  o.prefer_nearest = options.prefer_nearest or false
  local rc = lib.flotilla_open(o, ret, e)
  keep_until_here(options, identity)
  if rc ~= OK then return nil, error_from(e) end
  local shared = {
    box = ffi.gc(ret, close_handle),
    error = e,
    open = setmetatable({}, { __mode = 'k' }), -- scans, queues, watches and others: closed with the handle
    leases = {}, -- they must not end just because the program no longer refers to them
  }
  return handle_of(shared, 1) -- the id of the namespace "default"
end

function handle_index:close()
  for scan_or_queue in pairs(self.shared.open) do
    scan_or_queue.interrupted = true -- scan:next() reports this as an error
    scan_or_queue:close()
  end
  close_handle(self.shared.box)
end

function handle_index:set_timeout(timeout_ms)
  lib.flotilla_set_timeout(c_handle(self), u32('timeout_ms', timeout_ms))
end

--- Allows the following reads to use any replica whose data is at most `max_age_ms` old. 0, the default: they go to the
--- leader, unless set_at_least() allows other replicas.
function handle_index:set_staleness(max_age_ms)
  lib.flotilla_set_staleness(c_handle(self), u32('max_age_ms', max_age_ms))
end

--- Allows the following reads to use any replica that has every write up to this stamp. 0, the default: they go to the
--- leader, unless set_staleness() allows other replicas.
function handle_index:set_at_least(stamp) lib.flotilla_set_at(c_handle(self), u64('stamp', stamp)) end

function handle_index.set_at()
  error('set_at would not read the past: use db:snapshot { at = stamp }, or set_at_least for all writes up to it and later ones', 2)
end

--- Returns the newest stamp that the handle has seen. Later writes of the handle get greater ones.
function handle_index:seen() return lib.flotilla_seen(c_handle(self)) end
--- Takes a stamp that another handle or program has seen: later writes of this handle get greater ones.
function handle_index:set_seen(stamp) lib.flotilla_set_seen(c_handle(self), u64('stamp', stamp)) end

--- Switches exactly-once writes on; `false`: off. If such a write is not answered, it is sent again until its deadline,
--- but it is done only once.
function handle_index:set_exactly_once(on) lib.flotilla_set_exactly_once(c_handle(self), on ~= false) end

--- Gives the following calls a trace id. `traceparent`: the value of the HTTP header of that name (W3C trace context);
--- nil: no trace id. Returns false if the value is malformed.
function handle_index:set_trace(traceparent)
  return lib.flotilla_set_trace(c_handle(self), traceparent and text('traceparent', traceparent))
end

--- Returns a handle for another namespace. Both handles use the same connections.
function handle_index:namespace(name)
  local id, e = u32_box(), self.shared.error
  if lib.flotilla_namespace_find(c_handle(self), text('name', name), id, e) ~= OK then return nil, error_from(e) end
  return handle_of(self.shared, id[0])
end

--- Creates a namespace and returns a handle for it. `mode` nil: 'strong'. `options` (may be nil): { history = seconds }.
function handle_index:create_namespace(name, mode, options)
  if options ~= nil then mode = require('flotilla.snapshot').mode_with(mode, options) end
  local id, e = u32_box(), self.shared.error
  if lib.flotilla_namespace_create(c_handle(self), text('name', name), mode, id, e) ~= OK then return nil, error_from(e) end
  return handle_of(self.shared, id[0])
end

--- Deletes a namespace with all its keys, for good. Its handles then fail with NOT_FOUND.
---@param name string
---@return true? dropped
---@return table? err
function handle_index:drop_namespace(name)
  local e = self.shared.error
  if lib.flotilla_namespace_drop(c_handle(self), text('name', name), e) ~= OK then return nil, error_from(e) end
  return true
end

-- ---- Keys -----------------------------------------------------------------------------------------------------

--- `expiry` (may be nil; for the mode txn): { ttl_ms = ... } or { lease = ... }, and keep = true.
function handle_index:put(key, value, expiry)
  if expiry then return require('flotilla.txn').put(self, key, value, expiry) end
  local e = self.shared.error
  if lib.flotilla_raw_put(c_handle(self), self.ns, bytes('key', key), bytes('value', value), e) ~= OK then
    return nil, error_from(e)
  end
  return true
end

--- Returns the value; nil without an error if the key is absent.
function handle_index:get(key)
  local e, value = self.shared.error, value_t()
  if lib.flotilla_get(c_handle(self), self.ns, bytes('key', key), value, e) ~= OK then return nil, error_from(e) end
  return take_string(value)
end

function handle_index:delete(key)
  local e = self.shared.error
  if lib.flotilla_delete(c_handle(self), self.ns, bytes('key', key), e) ~= OK then return nil, error_from(e) end
  return true
end

-- Returns nil and the error of a CAS call. After a conflict the error has the current version and value.
local function cas_failure(e, current)
  local err = error_from(e)
  if err.number == CONFLICT then
    err.version = current.version
    err.value = take_string(current)
  end
  return nil, err
end

--- Writes the value if the key's version is `expected` (0: the key is absent). Returns the new
--- version. `expiry`: as for put().
function handle_index:cas_put(key, expected, value, expiry)
  local e, version, current = self.shared.error, u64_box(), value_t()
  local put = expiry and require('flotilla.txn').cas_put_with(expiry) or lib.flotilla_cas_put
  local rc = put(c_handle(self), self.ns, bytes('key', key), u64('expected', expected), bytes('value', value), version, current, e)
  keep_until_here(key, value)
  if rc ~= OK then return cas_failure(e, current) end
  return version[0]
end

--- Returns the value and its version. The value is nil if the key is absent; the version is 0 if the key was never
--- written.
function handle_index:cas_get(key)
  local e, value = self.shared.error, value_t()
  if lib.flotilla_cas_get(c_handle(self), self.ns, bytes('key', key), value, e) ~= OK then return nil, error_from(e) end
  local version = value.version
  return take_string(value), version
end

--- Deletes the key if its version is `expected` (nil: whatever it is). Returns the version of the
--- tombstone.
function handle_index:cas_delete(key, expected)
  local e, version, current = self.shared.error, u64_box(), value_t()
  local condition = expected ~= nil and u64_box(u64('expected', expected)) or nil
  local rc = lib.flotilla_cas_delete(c_handle(self), self.ns, bytes('key', key), condition, version, current, e)
  if rc ~= OK then return cas_failure(e, current) end
  return version[0]
end

-- ---- Scans ----------------------------------------------------------------------------------------------------

local scan_index = {}
local scan_meta = { __index = scan_index }

function scan_index:close()
  self.finalize(self.box)
  self.shared.open[self] = nil
end

--- Returns the next row: { key, value }, or for versioned keys { key, value, version }. Returns nil at the end, or nil
--- and an error.
function scan_index:next()
  if self.box[0] == nil then
    -- The scan is closed. If db:close() has closed it, return an error: a plain nil would mean "no more rows".
    return nil, self.interrupted and new_error(CANCELLED, 'the handle was closed during the scan', 0) or nil
  end
  local e = self.shared.error
  if lib.flotilla_scan_next(self.box[0], self.row, e) then
    local version = self.versioned and self.row.version or nil
    return { key = string_of(self.row.key), value = string_of(self.row.value) or '', version = version }
  end
  local code = e.code
  local err = code ~= OK and error_from(e) or nil
  self:close()
  return nil, err
end

local SCAN_OPTIONS = { prefix = true, from = true, to = true, limit = true, page = true, keys_only = true, reverse = true }
local DELETE_OPTIONS = { prefix = true, from = true, to = true, limit = true }

local VERSIONED = true

-- Opens a scan of raw or `versioned` keys.
local function begin_scan(self, range, versioned)
  local e, ret = self.shared.error, ffi.new 'flotilla_scan_t *[1]'
  range = range_of('scan', range, SCAN_OPTIONS, --[[ error level ]] 4)
  local r, from, to = c_range(range)
  local c_scan = lib[(versioned and 'flotilla_cas_scan' or 'flotilla_scan') .. (range.reverse and '_reverse' or '')]
  local rc = c_scan(c_handle(self), self.ns, r, ret, e)
  keep_until_here(from, to)
  if rc ~= OK then return nil, error_from(e) end
  local shared = self.shared
  local scan = setmetatable({ shared = shared, row = ffi.new 'flotilla_row_t', versioned = versioned }, scan_meta)
  scan.box, scan.finalize = new_box('flotilla_scan_t *', ret[0], lib.flotilla_scan_close, shared.box)
  shared.open[scan] = true
  return scan
end

-- Returns all rows of a scan, or nil and an error.
local function rows_of(scan, err)
  if not scan then return nil, err end
  local rows = {}
  local row
  row, err = scan:next()
  while row do
    rows[#rows + 1] = row
    row, err = scan:next()
  end
  if err then return nil, err end
  return rows
end

--- Returns rows of raw keys as an array of { key, value }. Options in `range`: prefix, from, to (exclusive), limit,
--- page, keys_only, reverse (descending order). With a prefix and bounds, keys must have the prefix and lie within the
--- bounds.
function handle_index:scan(range) return rows_of(begin_scan(self, range)) end

--- Returns rows of versioned keys as an array of { key, value, version }. Takes the options of scan().
function handle_index:cas_scan(range) return rows_of(begin_scan(self, range, VERSIONED)) end

--- Begins a scan of raw keys, for results that do not fit into memory: scan:next(), scan:close().
function handle_index:open_scan(range)
  -- Not a tail call: that would drop this stack frame, and errors about arguments would name the wrong line.
  local scan, err = begin_scan(self, range)
  return scan, err
end

function handle_index:open_cas_scan(range)
  local scan, err = begin_scan(self, range, VERSIONED)
  return scan, err
end

-- Calls `c_delete`: lib.flotilla_delete_range or lib.flotilla_cas_delete_range.
local function delete_range(self, c_delete, range)
  local e, deleted = self.shared.error, u64_box()
  range = range_of('delete_range', range or {}, DELETE_OPTIONS, --[[ error level ]] 4)
  local r, from, to = c_range(range)
  local rc = c_delete(c_handle(self), self.ns, r, deleted, e)
  keep_until_here(from, to)
  if rc == OK then return tonumber(deleted[0]) end
  local err = error_from(e)
  err.deleted = tonumber(deleted[0])
  return nil, err
end

--- Deletes the raw keys of a range, in batches: it is not atomic.
---@param range { prefix: string?, from: string?, to: string?, limit: integer? }
---@return integer? deleted
---@return table? err its field `deleted` counts the keys that were deleted before
function handle_index:delete_range(range)
  local deleted, err = delete_range(self, lib.flotilla_delete_range, range)
  return deleted, err
end

--- Like delete_range(), for versioned keys. A key that is written meanwhile remains.
---@param range { prefix: string?, from: string?, to: string?, limit: integer? }
---@return integer? deleted
---@return table? err
function handle_index:cas_delete_range(range)
  local deleted, err = delete_range(self, lib.flotilla_cas_delete_range, range)
  return deleted, err
end

-- ---- Batches --------------------------------------------------------------------------------------------------

-- The field `wire` of a batch is its C batch.
local batch_index = {}
local batch_meta = { __index = batch_index }

-- Gives `c_batch` a finalizer that frees it. Returns its reference count: a table in which `queued` is the number of
-- queue operations that use the batch. The count is needed when the Lua state ends, because finalizers then run in any
-- order. If a queue still uses the batch, the finalizer leaves the freeing to release_batch().
-- The finalizer must not capture `c_batch`, or the garbage collector would never collect it.
local function free_when_unused(c_batch)
  local use = { queued = 0, finalized = false }
  ffi.gc(c_batch, function(batch)
    use.finalized = true
    if use.queued == 0 then lib.flotilla_batch_free(batch) end
  end)
  return use
end

-- Called when an operation of a queue no longer uses its batch. Frees the batch if its finalizer has run and no other
-- operation uses it.
local function release_batch(batch)
  local use = batch.use
  use.queued = use.queued - 1
  if use.finalized and use.queued == 0 then lib.flotilla_batch_free(batch.wire) end
end

--- Returns an empty batch of writes. A batch is not a transaction: a conflict does not undo its other writes.
function handle_index:batch()
  local c_batch = lib.flotilla_batch_new()
  if c_batch == nil then return nil, new_error(RESOURCE_EXHAUSTED, 'no memory for a batch') end
  return setmetatable({ db = self, wire = c_batch, use = free_when_unused(c_batch) }, batch_meta)
end

local KEY_MAX, VALUE_MAX = 4096, 1024 * 1024

-- Converts `rc`, the result of a C function that adds a write to a batch. Returns true, or nil and an error.
local function write_result(rc, key, value)
  if rc == OK then return true end
  if #key > KEY_MAX or value and #value > VALUE_MAX then
    return nil, new_error(rc, ('the key has %d bytes, the value %d; at most %d and %d are allowed'):format(
      #key, value and #value or 0, KEY_MAX, VALUE_MAX))
  end
  return nil, new_error(rc, rc == TOO_LARGE and 'the batch is full: commit it first' or 'the write was not added')
end

function batch_index:put(key, value, expiry)
  if expiry then error('a batch cannot give a key an expiry: use tx:put in db:transaction', 2) end
  local rc = lib.flotilla_batch_put(self.wire, self.db.ns, bytes('key', key), bytes('value', value))
  return write_result(rc, key, value)
end

function batch_index:delete(key)
  return write_result(lib.flotilla_batch_delete(self.wire, self.db.ns, bytes('key', key)), key)
end

function batch_index:cas_put(key, expected, value, expiry)
  if expiry then error('a batch cannot give a key an expiry: use tx:put in db:transaction', 2) end
  local rc = lib.flotilla_batch_cas_put(
    self.wire, self.db.ns, bytes('key', key), u64('expected', expected), bytes('value', value))
  return write_result(rc, key, value)
end

function batch_index:cas_delete(key, expected)
  local condition = expected ~= nil and u64_box(u64('expected', expected)) or nil
  return write_result(lib.flotilla_batch_cas_delete(self.wire, self.db.ns, bytes('key', key), condition), key)
end

function batch_index:clear() lib.flotilla_batch_clear(self.wire) end

-- Returns the code and the version of every write of a batch.
local function batch_results(c_batch)
  local results, version = {}, u64_box()
  for i = 1, tonumber(lib.flotilla_batch_count(c_batch)) do
    local rc = lib.flotilla_batch_result(c_batch, i - 1, version)
    results[i] = { code = ffi.string(lib.flotilla_code_name(rc)), version = version[0] }
  end
  return results
end

--- Sends the writes of the batch. Returns an array of { code, version }, one for each write, in
--- order. On failure returns nil and an error, whose `results` tell what is known of each write.
--- The batch keeps its writes: call clear() before you use it again.
function batch_index:commit()
  local e = self.db.shared.error
  if lib.flotilla_batch_commit(c_handle(self.db), self.wire, e) ~= OK then
    local err = error_from(e)
    err.results = batch_results(self.wire)
    return nil, err
  end
  return batch_results(self.wire)
end

-- ---- Timestamps, admin ----------------------------------------------------------------------------------------

-- Returns `count`; nil: 1. Raises an error if it is not a valid number of timestamps.
local function tso_count(count)
  if count == nil then return 1 end
  count = plain(count)
  if type(count) ~= 'number' or not (count >= 1 and count < 2 ^ 32) or count % 1 ~= 0 then
    error(('count must be a whole number from 1 to 2^32 - 1, not %s'):format(tostring(count)), 3)
  end
  return count
end

--- Returns the first of `count` (default 1) timestamps that no other call gets.
function handle_index:tso(count)
  local e, first = self.shared.error, u64_box()
  if lib.flotilla_get_tso(c_handle(self), tso_count(count), first, e) ~= OK then return nil, error_from(e) end
  return first[0]
end

--- Runs an admin command. Its arguments and its result are JSON text.
function handle_index:admin(verb, arguments)
  local e, ret = self.shared.error, ffi.new 'char *[1]'
  if lib.flotilla_admin(c_handle(self), text('verb', verb), arguments, ret, e) ~= OK then return nil, error_from(e) end
  local result = ffi.string(ret[0])
  lib.flotilla_free(ret[0])
  return result
end

-- ---- Queues ---------------------------------------------------------------------------------------------------
--
--   local q = db:queue()
--   for i = 1, 100 do q:put('k' .. i, 'v', i) end        -- the last argument, of any type, comes back with the result
--   for done in q:each() do print(done.tag, done.err) end

local KINDS = { put = 0, get = 1, delete = 2, cas_put = 3, cas_get = 4, cas_delete = 5, batch = 6, tso = 7 }

local queue_index = {}
local queue_meta = { __index = queue_index }

--- Returns a new queue, whose methods begin operations without waiting for them.
function handle_index:queue()
  local e, ret = self.shared.error, ffi.new 'flotilla_queue_t *[1]'
  if lib.flotilla_queue_open(c_handle(self), ret, e) ~= OK then return nil, error_from(e) end
  local shared = self.shared
  local q = setmetatable({
    db = self, shared = shared, tags = {}, batches = {}, next_tag = 0,
    completion = ffi.new 'flotilla_completion_t',
  }, queue_meta)
  local batches = q.batches
  -- Once the C queue is closed, its operations no longer use their batches.
  q.box, q.finalize = new_box('flotilla_queue_t *', ret[0], lib.flotilla_queue_close, shared.box, function()
    for tag, batch in pairs(batches) do
      batches[tag] = nil
      release_batch(batch)
    end
  end)
  shared.open[q] = true
  return q
end

function queue_index:close()
  self.finalize(self.box)
  self.shared.open[self] = nil
end

-- Submits an operation. The caller has set those fields of `op` that only this kind of operation needs. C copies the
-- key and the value during the call, but may write to a batch until its result was fetched or the queue is closed. So
-- self.batches keeps the batch until then.
local function submit(self, kind, tag, op, key, value, batch)
  if self.box[0] == nil then error('the queue is closed', 2) end
  local e = self.shared.error
  op.kind = KINDS[kind]
  op.ns = self.db.ns
  if key then op.key = bytes('key', key) end
  if value then op.value = bytes('value', value) end
  -- Tags of the C queue are numbers. self.tags maps each to the caller's tag, which may have any type.
  self.next_tag = self.next_tag + 1
  local rc = lib.flotilla_queue_submit(self.box[0], op, self.next_tag, e)
  keep_until_here(key, value)
  if rc ~= OK then return nil, error_from(e) end
  self.tags[self.next_tag] = { tag = tag, kind = kind }
  if batch then
    batch.use.queued = batch.use.queued + 1
    self.batches[self.next_tag] = { wire = batch.wire, use = batch.use }
  end
  return true
end

function queue_index:put(key, value, tag)
  return submit(self, 'put', tag, op_t(), text('key', key), text('value', value))
end

function queue_index:get(key, tag) return submit(self, 'get', tag, op_t(), text('key', key)) end
function queue_index:delete(key, tag) return submit(self, 'delete', tag, op_t(), text('key', key)) end

function queue_index:cas_put(key, expected, value, tag)
  local op = op_t { expected = u64('expected', expected), want_current = true }
  return submit(self, 'cas_put', tag, op, text('key', key), text('value', value))
end

function queue_index:cas_get(key, tag) return submit(self, 'cas_get', tag, op_t(), text('key', key)) end

function queue_index:cas_delete(key, expected, tag)
  local op = op_t { conditional = expected ~= nil, expected = u64('expected', expected or 0) }
  return submit(self, 'cas_delete', tag, op, text('key', key))
end

--- Submits a batch of db:batch(). Do not use the batch until its result was fetched.
function queue_index:batch(batch, tag)
  return submit(self, 'batch', tag, op_t { batch = batch.wire }, --[[ key ]] nil, --[[ value ]] nil, batch)
end

function queue_index:tso(count, tag) return submit(self, 'tso', tag, op_t { count = tso_count(count) }) end

function queue_index:pending()
  return self.box[0] ~= nil and tonumber(lib.flotilla_queue_pending(self.box[0])) or 0
end

-- Converts `c`, a flotilla_completion_t, to the table that queue:next() returns. `entry`: the tag and the kind that
-- submit() has saved for the operation.
local function result_of(c, entry, batch)
  local done = { tag = entry.tag, kind = entry.kind }
  local value = c.found and string_of(c.value) or nil
  if c.code ~= OK then
    done.err = new_error(c.code, ffi.string(c.message), tonumber(c.backoff_ms))
    if c.code == CONFLICT then
      done.err.version, done.err.value = c.version, value
    end
  else
    done.value = value
    if entry.kind:find '^cas' then done.version = c.version end
    if entry.kind == 'tso' then done.first = c.first end
  end
  if entry.kind == 'batch' then done.results = batch_results(batch.wire) end
  return done
end

--- Waits for the next result, at most `timeout_ms` (nil: as long as operations are pending). Returns it as a table, or
--- nil if there is none. The table has `tag`, `kind`, and either `err` or what the operation returns: `value`,
--- `version`, or for tso() `first`. For a batch it always has `results`.
function queue_index:next(timeout_ms)
  if self.box[0] == nil then return nil end
  local c = self.completion
  if not lib.flotilla_queue_next(self.box[0], timeout_ms or -1, c) then return nil end
  local tag = tonumber(c.tag)
  local entry, batch = self.tags[tag], self.batches[tag]
  self.tags[tag], self.batches[tag] = nil, nil
  local done = result_of(c, entry, batch)
  if batch then release_batch(batch) end
  return done
end

--- Iterates over all results until no operation is pending: for done in q:each() do ... end
function queue_index:each()
  return function() return self:next() end
end

flotilla._core = { -- for the folder flotilla/, not for programs
  lib = lib, text = text, bytes = bytes, keep_until_here = keep_until_here, options_of = options_of, u32 = u32, u64 = u64,
  string_of = string_of, error_meta = error_meta, new_error = new_error, error_from = error_from,
  new_box = new_box, c_handle = c_handle, range_of = range_of, c_range = c_range, handle_of = handle_of,
}
return flotilla
