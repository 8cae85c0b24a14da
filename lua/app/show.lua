-- flotilla: app/show.lua
-- Writes a value for people, much as in Lua: { 1, 2, city = 'Oslo' }. log() shows tables with it.

local ROOM = 4096 -- bytes, after which the rest is left out
local DEPTH_MAX = 8
local ESCAPES = { ['\n'] = '\\n', ['\t'] = '\\t', ["'"] = "\\'", ['\\'] = '\\\\' }

---@class flotilla.ShowText
---@field [integer] string
---@field room integer
---@field open table<table, boolean>  the tables around the current value

---@param char string
---@return string
local function escape(char) return ESCAPES[char] or ('\\%03d'):format(char:byte()) end

---@param value any  no table
---@return string
local function literal(value)
  if type(value) == 'string' then
    local text = value:sub(1, ROOM)
    local is_utf8 = pcall(json.encode, text)
    return "'" .. text:gsub(is_utf8 and "[%c'\\]" or "[%c'\\\128-\255]", escape) .. "'"
  end
  if type(value) == 'number' and value % 1 == 0 and math.abs(value) <= 2 ^ 53 then return ('%d'):format(value) end
  return value == json.null and 'null' or tostring(value)
end

---@param text flotilla.ShowText
---@param piece string
local function put(text, piece)
  text[#text + 1], text.room = piece, text.room - #piece
end

---@param text flotilla.ShowText
---@param value any
---@param depth integer
local function put_value(text, value, depth)
  if type(value) ~= 'table' then return put(text, literal(value)) end
  if text.open[value] or depth > DEPTH_MAX then return put(text, '{...}') end
  local has_order, fields = pcall(pairs, value) -- keys that are tables have none
  if not has_order then return put(text, '{...}') end
  text.open[value] = true
  local count = 0
  for key, field in fields do
    if text.room <= 0 then return end
    count = count + 1
    put(text, count == 1 and '{ ' or ', ')
    if type(key) == 'string' and #key < ROOM and key:find '^[%a_][%w_]*$' then
      put(text, key .. ' = ')
    elseif key ~= count or key > 1 and rawget(value, key - 1) == nil then
      put(text, '[' .. literal(key) .. '] = ')
    end
    put_value(text, field, depth + 1)
  end
  put(text, count == 0 and '{}' or ' }')
  text.open[value] = nil
end

--- Runs no code of the app: it ignores metatables.
---@param value any
---@return string
return function(value)
  local text = { room = ROOM, open = {} }
  put_value(text, value, 1)
  return table.concat(text)
end
