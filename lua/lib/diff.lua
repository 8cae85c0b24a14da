-- Compares two texts line by line, and prints the hunks of a unified diff.

local CONTEXT = 3       -- equal lines around a change
local CELLS_MAX = 4e6   -- a larger changed part is shown as removed and added whole

---@param text string
---@return string[]  each with its line end, if it has one
local function lines_of(text)
  local lines = {}
  for line in text:gmatch '[^\n]*\n?' do lines[#lines + 1] = line ~= '' and line or nil end
  return lines
end

--- Returns a function that says how many lines a[i...] and b[k...] have in common, up to the last difference.
---@param a string[]
---@param b string[]
---@return fun(i: integer, k: integer): integer
local function common_lines(a, b)
  local first, last_a, last_b, rows = 1, #a, #b, {}
  local function common(i, k) return rows[i] and rows[i][last_b - k + 1] or 0 end
  while a[first] and a[first] == b[first] do first = first + 1 end
  while last_a >= first and last_b >= first and a[last_a] == b[last_b] do last_a, last_b = last_a - 1, last_b - 1 end
  for i = (last_a - first) * (last_b - first) <= CELLS_MAX and last_a or 0, first, -1 do
    rows[i] = {}
    for k = last_b, first, -1 do
      rows[i][last_b - k + 1] = a[i] == b[k] and common(i + 1, k + 1) + 1 or math.max(common(i + 1, k), common(i, k + 1))
    end
  end
  return function(i, k) return (i > last_a + 1 or k > last_b + 1) and -1 or common(i, k) end
end

---@alias kv.Edit { mark: ' '|'-'|'+', line: string, old: integer, new: integer }

---@param a string[]
---@param b string[]
---@return kv.Edit[]
local function edits_of(a, b)
  local edits, common, i, k = {}, common_lines(a, b), 1, 1
  while a[i] or b[k] do
    local mark = a[i] == b[k] and ' ' or a[i] and (not b[k] or common(i + 1, k) >= common(i, k + 1)) and '-' or '+'
    edits[#edits + 1] = { mark = mark, line = mark == '+' and b[k] or a[i], old = i, new = k }
    i, k = i + (mark == '+' and 0 or 1), k + (mark == '-' and 0 or 1)
  end
  return edits
end

---@param edits kv.Edit[]
---@param first integer
---@param last integer
---@return string
local function hunk(edits, first, last)
  local lines, old, new = {}, 0, 0
  for i = first, last do
    local edit = edits[i]
    lines[#lines + 1] = edit.mark .. edit.line .. (edit.line:sub(-1) == '\n' and '' or '\n\\ No newline at end of file\n')
    old, new = old + (edit.mark == '+' and 0 or 1), new + (edit.mark == '-' and 0 or 1)
  end
  return ('@@ -%d,%d +%d,%d @@\n'):format(old > 0 and edits[first].old or 0, old, new > 0 and edits[first].new or 0, new)
    .. table.concat(lines)
end

---@param old string
---@param new string
---@return string  empty if the texts are equal
return function(old, new)
  local edits, spans, hunks = edits_of(lines_of(old), lines_of(new)), {}, {}
  for i, edit in ipairs(edits) do
    if edit.mark ~= ' ' then
      if not spans[1] or spans[#spans].last + 1 < i - CONTEXT then spans[#spans + 1] = { first = math.max(i - CONTEXT, 1) } end
      spans[#spans].last = math.min(i + CONTEXT, #edits)
    end
  end
  for i, span in ipairs(spans) do hunks[i] = hunk(edits, span.first, span.last) end
  return table.concat(hunks)
end
