-- flotilla: app/jobs/bookmark.lua
-- Where a job over the entries of an index has got to. The key of an entry has values of its row, and a hard rule may keep
-- these from the stores of the job's record. So the record has only the *head* of that key, which the rule covers as a whole:
--
--   the record                            head = ('people.by_email', 'acme'); without a tenant, ('people.by_email')
--   the bookmark, at the key head, 00     ('acme', 'ada@example.com', ...)
--
-- The bookmark is like an entry without a row, which nobody minds. If it is gone, the job does the keys of that head again.
local keys = require 'flotilla.keys'

local bookmark = {}

local KEPT_MS = 24 * 3600 * 1000 -- a job that is cancelled leaves its bookmark

---@param job flotilla.JobRecord
---@return boolean
function bookmark.is_needed(job) return job.each == '.index_key' and job.prefix == job.args[1].prefix end

---@param prefix string  of an index
---@param key string
---@return boolean
function bookmark.is_at(prefix, key) return key == prefix .. '\0' or key == (keys.head(key, 2) or prefix) .. '\0' end

--- Removes the bookmark, and gives the job its exact position. A node of release 0.7 may have got further meanwhile.
---@param tx flotilla.Tx
---@param job flotilla.JobRecord
---@param reverse boolean?
function bookmark.take(tx, job, reverse)
  local head = job.head
  local rest = head and tx:get(head .. '\0')
  job.head = nil
  if not rest then return end
  native.delete(tx, head .. '\0')
  local key = job.prefix .. rest
  if reverse and key < job.to then job.to = key end
  if not reverse and key >= job.from then job.from = native.key_after(key) end
end

--- Replaces the job's position by a bookmark.
---@param tx flotilla.Tx
---@param job flotilla.JobRecord
---@param reverse boolean?
---@param entry { key: string, value: string }?  the last one that the job has done
function bookmark.leave(tx, job, reverse, entry)
  if not job.from or not entry then
    job.to, job.key = nil, nil
    return
  end
  local rest, tenant = entry.key:sub(#job.prefix + 1), keys.head(entry.value, 1)
  local head = job.prefix .. (tenant and rest:sub(1, #tenant) == tenant and #job.prefix + #tenant < #entry.key and tenant or '')
  local was_exempt = native.exempt(true)
  native.put(tx, head .. '\0', rest, { ttl_ms = KEPT_MS })
  native.exempt(was_exempt)
  job.head, job.key = head, head
  if reverse then job.to = head .. '\255' else job.from = head end
end

return bookmark
