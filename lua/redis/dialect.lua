-- flotilla: redis/dialect.lua
-- Scripts are written in Lua 5.1, but compiled by LuaJIT. This rewrites what differs, and keeps the numbers of lines:
--
--   Lua 5.1             LuaJIT
--   "\-"  "\x41"        "-"  "x41"                                    a backslash before any other character is dropped
--   function(...)       function(...) local arg = __arg(...);         only if the script mentions `arg`

local find, match, sub = string.find, string.match, string.sub

local dialect = {}

local OTHER_ESCAPE = '\\[^abfnrtv%d\r\n\\"\']'

--- The global `__arg`.
---@param ... any
---@return table
function dialect.arg(...) return { n = select('#', ...), ... } end

--- Returns where a comment or a long string ends that begins at `at`; or `at` if none does.
---@param source string
---@param at integer
---@return integer
local function skip_text(source, at)
  local is_comment = sub(source, at, at + 1) == '--'
  local level = match(source, '^%[(=*)%[', is_comment and at + 2 or at)
  if not (level or is_comment) then return at end
  local _, last = find(source, level and ']' .. level .. ']' or '[\r\n]', at + 2, level ~= nil)
  return last or #source
end

--- A source that is malformed stays so, and the compiler says why.
---@param source string
---@return string
function dialect.translate(source)
  local has_arg = find(source, '...', 1, true) and find(source, '%f[%w_]arg%f[^%w_]')
  if not (has_arg or find(source, '\\', 1, true) and find(source, OTHER_ESCAPE)) then return source end
  local parts, copied, at = {}, 0, match(source, '^#[^\n]*()') or 1
  local quote, in_header, has_dots
  while true do
    at = find(source, quote and '[\\' .. quote .. ']' or in_header and '[-.)]' or has_arg and '[-["\'f]' or '[-["\']', at)
    if not at then return table.concat(parts) .. sub(source, copied + 1) end
    local c = sub(source, at, at)
    if c == '\\' then
      if find(sub(source, at, at + 1), OTHER_ESCAPE) then parts[#parts + 1], copied = sub(source, copied + 1, at - 1), at end
      at = at + 1
    elseif c == '"' or c == "'" then
      quote = not quote and c or nil
    elseif c == 'f' then
      in_header, has_dots = find(source, '^%f[%w_]function%f[^%w_]', at), false
    elseif c == '.' then
      has_dots = has_dots or sub(source, at, at + 2) == '...'
    elseif c == ')' then
      in_header = nil
      if has_dots then parts[#parts + 1], copied = sub(source, copied + 1, at) .. ' local arg = __arg(...);', at end
    else
      at = skip_text(source, at)
    end
    at = at + 1
  end
end

return dialect
