-- A versioned key that only one caller writes. So that caller knows which version the key must have.
-- The checks return false if a write was lost or done twice.

local counter = {}

---@class demo.Counter
---@field version number  after the last write that is known to be applied
---@field in_doubt boolean  a later write's result is unknown: the version may be one higher

---@param c demo.Counter
---@param version any  that a read has returned
---@return boolean
function counter.check_read(c, version)
  local is_applied = c.in_doubt and version == c.version + 1
  local is_right = version == c.version or is_applied
  -- A write in doubt that is not visible yet may still be applied.
  c.version, c.in_doubt = tonumber(version) or 0, c.in_doubt and not is_applied
  return is_right
end

---@param c demo.Counter
---@param done table  the result of queue:cas_put()
---@return boolean
function counter.check_write(c, done)
  local err = done.err
  if err and err.code == 'UNDETERMINED' then c.in_doubt = true end
  if err and err.code ~= 'CONFLICT' then return true end
  -- A conflict can come only from the caller's own write in doubt.
  local version = tonumber((err or done).version) or 0
  local is_right = version == c.version + 1 and (not err or c.in_doubt)
  c.version, c.in_doubt = version, false
  return is_right
end

return counter
