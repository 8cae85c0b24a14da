-- Calls of procedures: a part of the module `flotilla`.
local ffi = require 'ffi'
local core = require('flotilla')._core
local msgpack = require 'flotilla.msgpack'
local wait_in_slices = require 'flotilla.wait'

ffi.cdef 'void flotilla_end_waits(flotilla_t *db);'

local lib = core.lib
local OK, OP_CALL, CALL_REFUSED, CALL_FAILED = 0, 8, 38, 39
local OPTIONS = { true, home = true, timeout_ms = true }
local op_t, completion_t = ffi.typeof 'flotilla_op_t', ffi.typeof 'flotilla_completion_t'

---@alias flotilla.Procedure string|{ [1]: string, home: string?, timeout_ms: integer? }

---@class (partial) flotilla.Error
---@field duplicate string?  of a call that has failed at a duplicate in a table, such as 'users.email'

---@param c any  a flotilla_completion_t
---@return any ...
local function results_of(c)
  if c.code == OK then return msgpack.unpack(ffi.string(c.value.data, c.value.len)) end
  local err = core.new_error(c.code, ffi.string(c.message), c.backoff_ms) ---@type any
  if c.code == CALL_REFUSED and c.value.data ~= nil then
    err.reason = msgpack.unpack(ffi.string(c.value.data, c.value.len))
    if type(err.reason) == 'string' then err.message = err.reason end
  elseif c.code == CALL_FAILED and c.value.len > 0 then
    err.duplicate = msgpack.unpack(ffi.string(c.value.data, c.value.len))
  end
  return nil, err
end

--- Returns the C queue for the calls of a handle, which is made at the first one.
---@param db table
---@return table?, flotilla.Error?
local function queue_of(db)
  local shared, err = db.shared, nil
  core.c_handle(db)
  if not shared.calls then shared.calls, err = db:queue() end
  return shared.calls, err
end

local M = {}

--- Calls a procedure, exactly once. Returns its results, or nil and an error; that of a refusal has the field `reason`.
---@param db table
---@param procedure flotilla.Procedure
---@param ... any
---@return any ...
function M.call(db, procedure, ...)
  if type(db) ~= 'table' or not db.shared then error('write db:call, with a colon', 2) end
  local o = type(procedure) == 'table' and core.options_of('call', procedure, OPTIONS, 3) or { procedure }
  local name, arguments = core.text('the name of the procedure', o[1]), msgpack.pack(...)
  if name:find '%z' then error('the name of the procedure has a NUL', 2) end
  local q, err = queue_of(db)
  if not q then return nil, err end
  local op = op_t { kind = OP_CALL, ns = db.ns, procedure = name, timeout_ms = core.u32('timeout_ms', o.timeout_ms) } ---@type any
  op.key, op.value = core.bytes('home', o.home or ''), core.bytes('arguments', arguments)
  if q:pending() > 0 then lib.flotilla_end_waits(core.c_handle(db)) end -- Ctrl-C has ended a call, and was caught
  q.next_tag = q.next_tag + 1
  local rc = lib.flotilla_queue_submit(q.box[0], op, q.next_tag, db.shared.error)
  core.keep_until_here(name, arguments, o)
  if rc ~= OK then return nil, core.error_from(db.shared.error) end
  local c = completion_t() ---@type any
  wait_in_slices(nil, function(ms) return lib.flotilla_queue_next(q.box[0], ms, c) and c.tag == q.next_tag end)
  return results_of(c)
end

return M
