-- flotilla: redis/columns.lua
-- Long replies. A Lua string for each element costs more than reading its row, so a client gets RESP that is written
-- straight from the rows:
--
--   row     PREFIX SCORE NAME  ->  VALUE
--   reply                NAME, and perhaps VALUE or SCORE; or only VALUE
--
-- That ends at the first page with a long name, whose row does not have all of it. The caller reads the rest as usual.
local NAME_MAX = require('redis.elements').NAME_MAX
local events = require 'redis.events'
local native = require 'redis.native'
local rows = require 'redis.rows'

local columns = {}

---@alias redis.Second 'none'|'value'|'score'|'pair' what follows a name. A pair has the name and the score, as in RESP3

---@class redis.Written
---@field text string
---@field count integer of the reply's elements in it

--- Writes the first rows of a range, unless they are few, or a script wants them as values.
---@param call redis.Call
---@param head redis.Head
---@param range flotilla.TxRange loses these rows
---@param count number at most so many
---@param skipped? integer bytes of a row's key before its name; nil: the names are not wanted
---@param second? redis.Second
---@return redis.Written?
---@return number left of `count`; 0 if the range has ended
function columns.write(call, head, range, count, skipped, second)
  local is_for_lua = call.is_script or call.is_atomic and not call.session.multi
  if is_for_lua or head.large or math.min(count, head.count) < select(3, native.limits()) / 4 then return nil, count end
  local texts, done = {}, 0
  local page = { prefix = range.prefix, reverse = range.reverse, bytes = rows.PAGE_BYTES }
  while done < count do
    page.from, page.to, page.limit = range.from, range.to, math.min(count - done, rows.PAGE_ROWS)
    local text, found, key, is_cut = native.write_rows(events.bare_tx(call), page, skipped, NAME_MAX, second)
    if not text then break end
    texts[#texts + 1], done = text, done + found
    if found < page.limit and not is_cut then count = done end
    if range.reverse then range.to = key else range.from = key .. '\0' end
  end
  local width = skipped and (second == 'value' or second == 'score') and 2 or 1
  return done > 0 and { text = table.concat(texts), count = done * width } or nil, count - done
end

return columns
