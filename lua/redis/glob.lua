-- flotilla: redis/glob.lua
-- The patterns of KEYS and SCAN:  *  ?  [abc]  [^a-z]  \x
--
-- The parts between stars have fixed lengths, so each may take its leftmost match. No pattern makes that backtrack.
local byte, char, concat, find, sub = string.byte, string.char, table.concat, string.find, string.sub

local glob = {}

---@param c string one byte
---@return string pattern of Lua that matches it
local function quote(c) return c == '\0' and '%z' or find(c, '%p') and '%' .. c or c end

--- Translates a set. One that is not closed ends with the pattern.
---@param pattern string
---@param at integer after the [
---@return string class
---@return integer at after the ]
local function read_set(pattern, at)
  local is_negated, has = sub(pattern, at, at) == '^', {}
  if is_negated then at = at + 1 end
  while at <= #pattern and sub(pattern, at, at) ~= ']' do
    local low, high = byte(pattern, at), byte(pattern, at)
    if sub(pattern, at, at) == '\\' and at < #pattern then
      low, high, at = byte(pattern, at + 1), byte(pattern, at + 1), at + 1
    elseif sub(pattern, at + 1, at + 1) == '-' and at + 2 <= #pattern then
      high, at = byte(pattern, at + 2), at + 2
    end
    for code = math.min(low, high), math.max(low, high) do has[code] = true end
    at = at + 1
  end
  local members = {}
  for code = 0, 255 do
    if (has[code] or false) ~= is_negated then members[#members + 1] = quote(char(code)) end
  end
  return members[1] and '[' .. concat(members) .. ']' or '[^%z\1-\255]', at + 1
end

---@param pattern string
---@return string[][] parts between the stars, each with an item of a Lua pattern for each byte
---@return string prefix
local function split(pattern)
  local parts, items, prefix, at, is_literal = {}, {}, {}, 1, true
  while at <= #pattern do
    local c = sub(pattern, at, at)
    at, is_literal = at + 1, is_literal and not find('*?[', c, 1, true)
    if c == '*' then
      parts[#parts + 1], items = items, {}
    elseif c == '?' then
      items[#items + 1] = '.'
    elseif c == '[' then
      items[#items + 1], at = read_set(pattern, at)
    else
      if c == '\\' and at <= #pattern then c, at = sub(pattern, at, at), at + 1 end
      items[#items + 1] = quote(c)
      if is_literal then prefix[#prefix + 1] = c end
    end
  end
  parts[#parts + 1] = items
  return parts, concat(prefix)
end

---@param pattern string
---@return fun(text: string): boolean matches
---@return string prefix with which every match begins
function glob.compile(pattern)
  local parts, prefix = split(pattern)
  local first, last, last_length, middle = '^' .. concat(parts[1]), '^' .. concat(parts[#parts]), #parts[#parts], {}
  for i = 2, #parts - 1 do middle[i - 1] = concat(parts[i]) end
  return function(text)
    local _, matched = find(text, first)
    if #parts == 1 then return matched == #text end
    for i = 1, #middle do
      if matched then _, matched = find(text, middle[i], matched + 1) end
    end
    return matched ~= nil and matched <= #text - last_length and find(text, last, #text - last_length + 1) ~= nil
  end, prefix
end

return glob
