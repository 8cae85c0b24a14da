-- flotilla: redis/columns.lua
-- Long replies. A Lua string for each element costs more than reading its row, so a client gets RESP that is written
-- straight from the rows:
--
--   row     PREFIX SCORE NAME  ->  VALUE
--   reply                NAME, and perhaps VALUE or SCORE; or only VALUE
--
-- That ends at the first page with a long name, whose row does not have all of it. The caller reads the rest as usual.
local NAME_MAX = require('redis.elements').NAME_MAX
local native = require 'redis.native'
local rows = require 'redis.rows'

local columns = {}

---@alias redis.Second 'none'|'value'|'score'|'pair' what follows a name. A pair has the name and the score, as in RESP3

---@class redis.Written
---@field text string
---@field count integer of the reply's elements in it

---@param call redis.Call
---@return boolean? is_for_lua the reply goes to a script or a procedure
local function is_for_lua(call) return call.is_script or call.is_atomic and not call.session.multi end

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
  if is_for_lua(call) or head.large or math.min(count, head.count) < select(3, native.limits()) / 4 then return nil, count end
  local texts, done = {}, 0
  local page = { prefix = range.prefix, reverse = range.reverse, bytes = rows.PAGE_BYTES }
  while done < count do
    page.from, page.to, page.limit = range.from, range.to, math.min(count - done, rows.PAGE_ROWS)
    local text, found, key, is_cut = native.write_rows(rows.bare_tx(call.tx), page, skipped, NAME_MAX, second)
    if not text then break end
    texts[#texts + 1], done = text, done + found
    if found < page.limit and not is_cut then count = done end
    if range.reverse then range.to = key else range.from = key .. '\0' end
  end
  local width = skipped and (second == 'value' or second == 'score') and 2 or 1
  return done > 0 and { text = table.concat(texts), count = done * width } or nil, count - done
end

--- Writes the values of a command's first keys, as far as these are plain strings or absent.
---@param call redis.Call
---@param args string[] all but the name are keys
---@return redis.Written?
function columns.strings(call, args)
  if is_for_lua(call) then return nil end
  local text, count = native.write_strings(args, native.write_reply(call.resp.null))
  return count > 0 and { text = text, count = count } or nil
end

return columns
