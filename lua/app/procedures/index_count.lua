-- flotilla: app/procedures/index_count.lua
-- The built-in procedure `.index_count`: a timer that counts the rows of a build beside it, and then gives its job the total.
-- It goes down, so it follows no writer that appends rows.
local record = require 'flotilla.jobs.record'

local PAGE_KEYS, PAGE_BYTES = 1000, 1024 * 1024

---@param tx flotilla.Tx
---@param own_key string
---@param job_name string
---@param prefix string
---@param to string?     the rows from here on are counted
---@param count integer
return function(tx, own_key, job_name, prefix, to, count)
  local page = tx:scan { prefix = prefix, to = to, reverse = true, limit = PAGE_KEYS, bytes = PAGE_BYTES }
  if page[1] then return native.schedule(tx, own_key, 0, '.index_count', own_key, job_name, prefix, page[#page].key, count + #page) end
  local job = record.load(tx, job_name)
  if not job or job.prefix ~= prefix then return end
  job.turns_at = count
  record.save(tx, job)
end
