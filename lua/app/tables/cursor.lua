-- flotilla: app/tables/cursor.lua
-- A cursor is a key in hex digits, so that it passes through JSON, URLs and the shell.
local cursor = {}

local DIGITS_OF, BYTE_OF = {}, {}
for byte = 0, 255 do
  local char, digits = string.char(byte), ('%02x'):format(byte)
  DIGITS_OF[char], BYTE_OF[digits] = digits, char
end

---@param key string
---@return string
function cursor.encode(key) return (key:gsub('.', DIGITS_OF)) end

---@param text any
---@return string? key  nil: the text is no cursor
function cursor.decode(text)
  if type(text) ~= 'string' or #text % 2 ~= 0 or #text > 2 * 4096 or text:find '[^0-9a-f]' then return nil end
  return (text:gsub('..', BYTE_OF))
end

return cursor
