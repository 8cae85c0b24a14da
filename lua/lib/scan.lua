-- The requests kv.scan and cas.scan. A node answers them for one region at a time, with `rows` and the key `next` at which
-- the range continues. This file makes one list of that. Every host.call has it, also with a full copy of other scripts.
-- Its time limit is that of the statement or verb: policy.session_deadline_ms.

local scan = {}

local ROWS_DEFAULT, ROWS_MAX = 100, 1000

--- Replaces `prefix` by bounds. With `from` or `to`, keys must have the prefix and lie within these bounds.
---@param arguments table
local function apply_prefix(arguments)
  local prefix, from, to = arguments.prefix, arguments.from, arguments.to
  if type(prefix) ~= 'string' then return end
  local head, last = prefix:match '^(.*)([^\255])\255*$'
  local prefix_end = head and head .. string.char(last:byte() + 1)
  if type(from) ~= 'string' or from < prefix then arguments.from = prefix end
  if prefix_end and (type(to) ~= 'string' or to == '' or to > prefix_end) then arguments.to = prefix_end end
  arguments.prefix = nil
end

--- Returns a function like `call` that answers a scan with the rows of all regions.
---@param call fun(name: string, arguments: table?): any
---@return fun(name: string, arguments: table?): any
function scan.with_pages(call)
  return function(name, given)
    local is_scan = (name == 'kv.scan' or name == 'cas.scan') and type(given or {}) == 'table'
    if not is_scan then return call(name, given) end -- a tail call: its error names the line of the caller
    local rows, arguments = {}, {}
    for field, value in pairs(given or {}) do arguments[field] = value end
    apply_prefix(arguments)
    local asked = type(arguments.limit) == 'number' and arguments.limit
    local most = asked and ROWS_MAX or ROWS_DEFAULT
    local limit = math.min(asked or math.huge, most + 1) -- one more shows whether the list would be cut
    arguments.limit = limit
    repeat
      local ok, page = pcall(call, name, arguments)
      if not ok then error(page, 2) end
      for _, row in ipairs(page.rows) do rows[#rows + 1] = row end
      arguments.from, arguments.limit = page.next, limit - #rows
    until (page.next or '') == '' or arguments.limit < 1
    if #rows > most then
      error(('%s: the range has more than %d rows. Give a limit of up to %d, and continue with from; flotilla kv scan returns all rows')
        :format(name, most, ROWS_MAX), 0)
    end
    return rows
  end
end

return scan
