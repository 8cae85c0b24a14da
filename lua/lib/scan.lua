-- The requests kv.scan and cas.scan. A node answers them for one region at a time, with `rows` and the key `next` at which
-- the range continues. This file makes one list of that. Every host.call has it, also with a full copy of other scripts.
-- Its time limit is that of the statement or verb: policy.session_deadline_ms.

local scan = {}

local ROWS_DEFAULT, ROWS_MAX = 100, 1000

--- Returns a function like `call` that answers a scan with the rows of all regions.
---@param call fun(name: string, arguments: table?): any
---@return fun(name: string, arguments: table?): any
function scan.with_pages(call)
  return function(name, given)
    local is_scan = (name == 'kv.scan' or name == 'cas.scan') and type(given or {}) == 'table'
    if not is_scan then return call(name, given) end -- a tail call: its error names the line of the caller
    local rows, arguments = {}, {}
    for field, value in pairs(given or {}) do arguments[field] = value end
    local limit = type(arguments.limit) == 'number' and math.min(arguments.limit, ROWS_MAX) or ROWS_DEFAULT
    repeat
      local ok, page = pcall(call, name, arguments)
      if not ok then error(page, 2) end
      for _, row in ipairs(page.rows) do rows[#rows + 1] = row end
      arguments.from, arguments.limit = page.next, limit - #rows
    until (page.next or '') == '' or arguments.limit < 1
    return rows
  end
end

return scan
