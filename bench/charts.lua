-- Draws the charts of docs/benchmarks.md, so that its tables are the only source of the figures: luajit bench/charts.lua
--
-- A line `![TITLE](charts/NAME.svg)` gets a bar chart of the table that follows it: a group for each row, with a bar for
-- each column whose heading is bold.

local WIDTH, LABELS, BAR, GAP, TOP = 720, 230, 12, 12, 56 -- pixels
local COLOURS = { '#0b6bcb', '#9aa4af', '#d98e04' }

---@param line string  a row of a Markdown table
---@return string[]
local function cells_of(line)
  local cells = {}
  for cell in line:gmatch '| *([^|]-) *%f[|]' do cells[#cells + 1] = cell end
  return cells
end

---@param cell string
---@return number
local function number_of(cell) return tonumber((cell:gsub(',', ''))) or error('not a number: ' .. cell) end

---@param title string
---@param rows string[][]  the headings first
---@return string svg
local function draw(title, rows)
  local headings, columns, largest, parts = table.remove(rows, 1), {}, 0, {}
  local function add(format, ...) parts[#parts + 1] = format:format(...) end
  local function bar(x, y, width, n) add('<rect x="%d" y="%d" width="%.1f" height="%d" fill="%s"/>', x, y, width, BAR - 1, COLOURS[n]) end
  local function text(x, y, words) add('<text x="%d" y="%d">%s</text>', x, y + BAR - 2, words) end
  for i, heading in ipairs(headings) do
    if heading:find '^%*%*' then
      columns[#columns + 1] = i
      for _, row in ipairs(rows) do largest = math.max(largest, number_of(row[i])) end
    end
  end
  local group = #columns * BAR + GAP
  add('<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="11">', WIDTH, TOP + #rows * group)
  add('<rect width="100%%" height="100%%" fill="white"/><text x="10" y="20" font-size="13" font-weight="bold">%s</text>', title)
  for n, column in ipairs(columns) do
    bar(LABELS + (n - 1) * 120, 32, BAR, n)
    text(LABELS + (n - 1) * 120 + BAR + 4, 32, (headings[column]:gsub('%*', '')))
  end
  for r, row in ipairs(rows) do
    local y = TOP + (r - 1) * group
    text(10, y + (#columns - 1) * BAR / 2, row[1])
    for n, column in ipairs(columns) do
      local width = (WIDTH - LABELS - 60) * number_of(row[column]) / largest
      bar(LABELS, y + (n - 1) * BAR, width, n)
      text(LABELS + width + 4, y + (n - 1) * BAR, row[column])
    end
  end
  return table.concat(parts, '\n') .. '\n</svg>\n'
end

local page = assert(io.open 'docs/benchmarks.md'):read '*a'
for title, path, markdown in page:gmatch '!%[(.-)%]%((charts/.-%.svg)%)\n\n(|.-\n)\n' do
  local rows = {}
  for line in markdown:gmatch '[^\n]+' do rows[#rows + 1] = not line:find '^|%-' and cells_of(line) or nil end
  local file = assert(io.open('docs/' .. path, 'w'))
  assert(file:write(draw(title, rows)))
  assert(file:close())
end
