-- flotilla: app/procedures/jobs.lua
-- The built-in procedure `.jobs`: a page of the jobs, for `flotilla app timers`.
local record = require 'flotilla.jobs.record'

local PAGE_JOBS, PAGE_BYTES = 200, 128 * 1024

return {
  read_only = true,
  ---@param tx flotilla.Tx
  ---@param from string?  a key that the last page has returned
  ---@return flotilla.Job[]
  ---@return string? next
  run = function(tx, from)
    local rows, is_cut = tx:scan { prefix = record.PREFIX, from = from, limit = PAGE_JOBS, bytes = PAGE_BYTES }
    local found = {}
    for i, row in ipairs(rows) do found[i] = record.show(msgpack.decode(row.value)) end
    return found, (is_cut or #rows == PAGE_JOBS) and native.key_after(rows[#rows].key) or nil
  end,
}
