-- Gathers regions and routes from the pages in which the node sends them.

local region_pages = {}

-- The node allows 4 MiB of JSON in a response. This limit is lower, because json_size() only estimates.
local ANSWER_BYTES = 3 * 1024 * 1024

-- Estimates the size of a region or route in JSON. A key is written either as base64 (4/3 of its size), or as text, in
-- which a control character takes 5 more bytes (\u0001). To save time, long keys are not scanned: all their bytes are
-- taken for control characters. So the estimate may be too high.
---@param row table
---@return number
local function json_size(row)
  local keys = (row.start_key or '') .. (row.end_key or '')
  local controls = #keys
  if #keys < 200 then controls = select(2, keys:gsub('%c', '')) end
  return 220 + #keys * 4 / 3 + controls * 5 -- 220: the other fields
end

-- Converts NAMESPACE:KEY to an encoded key: the inverse of lib/readable_key.lua. Returns any other text unchanged.
---@param text string?
---@return string?
local function encoded_key(text)
  local number, key = (text or ''):match('^(%d+):(.*)$')
  number = tonumber(number)
  if not number then return text end
  local bytes = {}
  for i = 4, 1, -1 do -- the number of the namespace: four bytes, big-endian
    bytes[i] = string.char(number % 256)
    number = math.floor(number / 256)
  end
  return table.concat(bytes) .. key
end

-- Returns convert(row) for each region or route after the start key `after`: at most `limit`, and at most what fits
-- into a response. page_of(after, limit) gets the next ones from the node, in the order of their keys.
---@param after string?  encoded, or as NAMESPACE:KEY
---@param limit integer
---@param page_of fun(after: string?, limit: integer): table[]
---@param convert fun(row: table): table
---@return table[]
function region_pages.gather(after, limit, page_of, convert)
  after = encoded_key(after)
  local rows, bytes = {}, 0
  while #rows < limit do
    local start_key, end_key
    for _, row in ipairs(page_of(after, limit - #rows)) do
      start_key, end_key = row.start_key, row.end_key
      bytes = bytes + json_size(row)
      if bytes > ANSWER_BYTES and #rows > 0 then return rows end
      rows[#rows + 1] = convert(row)
    end
    -- stops if the page is empty, if its last row ends the key space, or if the node has sent an earlier page again
    if not end_key or (after and start_key <= after) then return rows end
    after = start_key
  end
  return rows
end

--- Returns convert(region) for each region after the start key arguments.after, at most arguments.limit.
---@param arguments { after: string?, limit: integer }
---@param host kv.Host
---@param convert fun(region: table): table
---@return table[]
function region_pages.regions(arguments, host, convert)
  return region_pages.gather(arguments.after, arguments.limit, function(after, limit)
    return host.call('region.list', { after = after, limit = limit })
  end, convert)
end

return region_pages
