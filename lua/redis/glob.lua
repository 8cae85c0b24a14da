-- flotilla: redis/glob.lua
-- The patterns of KEYS and SCAN:  *  ?  [abc]  [^a-z]  \x
--
-- The parts between stars have fixed lengths, so each may take its leftmost match. No pattern makes that backtrack.
local byte, char, concat, find, sub = string.byte, string.char, table.concat, string.find, string.sub

local glob = {}

---@param c string one byte
---@return string pattern of Lua that matches it
local function quote(c) return c == '\0' and '%z' or find(c, '%p') and '%' .. c or c end

local ENDS_NO_RANGE = { [0] = true, [byte '%'] = true, [byte '-'] = true, [byte ']'] = true, [byte '^'] = true }

--- Translates the bytes from `low` to `high`. Lua cannot quote the ends of a range, so such bytes stand alone.
---@param low integer
---@param high integer
---@return string members of a set
local function range(low, high)
  if low > high then return '' end
  if low == high or ENDS_NO_RANGE[low] then return quote(char(low)) .. range(low + 1, high) end
  if ENDS_NO_RANGE[high] then return range(low, high - 1) .. quote(char(high)) end
  return char(low) .. '-' .. char(high)
end

--- Translates a set. One that is not closed ends with the pattern.
---@param pattern string
---@param at integer after the [
---@return string class
---@return integer at after the ]
local function read_set(pattern, at)
  local is_negated, members = sub(pattern, at, at) == '^', {}
  if is_negated then at = at + 1 end
  while at <= #pattern and sub(pattern, at, at) ~= ']' do
    local low, high = byte(pattern, at), byte(pattern, at)
    if sub(pattern, at, at) == '\\' and at < #pattern then
      low, high, at = byte(pattern, at + 1), byte(pattern, at + 1), at + 1
    elseif sub(pattern, at + 1, at + 1) == '-' and at + 2 <= #pattern then
      high, at = byte(pattern, at + 2), at + 2
    end
    members[#members + 1], at = range(math.min(low, high), math.max(low, high)), at + 1
  end
  if not members[1] then is_negated, members = not is_negated, { range(0, 255) } end -- Lua has no empty set
  return (is_negated and '[^' or '[') .. concat(members) .. ']', at + 1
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
    local matched, _ = 0, nil ---@type integer?, any
    if first ~= '^' then _, matched = find(text, first) end
    if #parts == 1 then return matched == #text end
    for i = 1, #middle do
      if matched then _, matched = find(text, middle[i], matched + 1) end
    end
    if not matched or matched > #text - last_length then return false end
    return last_length == 0 or find(text, last, #text - last_length + 1) ~= nil
  end, prefix
end

return glob
