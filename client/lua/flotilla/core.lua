-- What the parts of the module `flotilla` share: the library, checks of arguments, errors, ownership. Not for programs.
local ffi = require 'ffi'

ffi.cdef [[
typedef struct flotilla flotilla_t;
typedef struct { int code; uint32_t backoff_ms; char message[500]; } flotilla_error_t;
typedef struct { const void *data; size_t len; } flotilla_bytes_t;
typedef struct {
    flotilla_bytes_t start, end_; uint64_t limit; uint32_t page; bool keys_only;
} flotilla_range_t;

int flotilla_error_class(int code);
const char *flotilla_code_name(int code);
]]

-- $FLOTILLA_LIBRARY is the path of another library file, for tests of a build tree.
local lib = ffi.load(os.getenv 'FLOTILLA_LIBRARY' or 'libflotilla.so.0')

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
      for k in pairs(known) do names[#names + 1] = k end
      table.sort(names)
      error(('%s: there is no option "%s"; the options are %s'):format(
        what, tostring(name), table.concat(names, ', ')), level)
    end
  end
  return t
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

-- ---- Ranges ---------------------------------------------------------------------------------------------------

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

-- ---- Long waits -----------------------------------------------------------------------------------------------

local SLICE_MS = 250

--- Calls `wait` with short times until it returns true. Ctrl-C takes effect only between two C calls, and not in
--- compiled code.
---@param total_ms integer? nil: no limit
---@param wait fun(ms: integer): boolean
local function wait_in_slices(total_ms, wait)
  local left = total_ms or math.huge
  repeat
    local ms = math.min(left, SLICE_MS)
    left = left - ms
  until wait(ms) or left == 0
end
jit.off(wait_in_slices)

return {
  lib = lib, text = text, bytes = bytes, keep_until_here = keep_until_here, options_of = options_of, plain = plain,
  u32 = u32, u64 = u64, string_of = string_of, error_meta = error_meta, new_error = new_error, error_from = error_from,
  new_box = new_box, c_handle = c_handle, c_range = c_range, wait_in_slices = wait_in_slices,
}
