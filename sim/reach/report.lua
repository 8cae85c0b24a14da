-- Turns the counters of scripts/sim-coverage.sh into a table, and into lists of what never ran. Exits with 1 below the goal.
--
--   gcov ... | luajit sim/reach/report.lua DIR LUA_FILE...

local util = require 'jit.util'

local FUNCTIONS_GOAL, LINES_GOAL, EXEMPT_MAX = 95, 90, 10 -- per cent
local KINDS = { 'functions', 'lines', 'branches' }

local dir, exempt, exempt_lines = arg[1], {}, 0
for line in io.lines 'sim/reach/exempt.txt' do exempt[#exempt + 1] = line:match '^%l%S+' end

local folders, counts, lists = {}, {}, {} -- counts[folder][kind] = { reached, all }
for _, kind in ipairs(KINDS) do lists[kind] = assert(io.open(('%s/%s.txt'):format(dir, kind), 'w')) end

---@param kind string
---@param path string
---@param number integer  of the line
---@param text string
---@param has_run boolean
local function note(kind, path, number, text, has_run)
  for _, prefix in ipairs(exempt) do
    if path:sub(1, #prefix) == prefix then
      exempt_lines = exempt_lines + (kind == 'lines' and 1 or 0)
      return
    end
  end
  for _, folder in ipairs { 'all', path:match '^(runtime/node/%l+)/' or path:match '^(%l+/%l+)/' or path:match '^%l+' } do
    if not counts[folder] then
      folders[#folders + 1], counts[folder] = folder, { functions = { 0, 0 }, lines = { 0, 0 }, branches = { 0, 0 } }
    end
    local count = counts[folder][kind]
    count[1], count[2] = count[1] + (has_run and 1 or 0), count[2] + 1
  end
  if not has_run then lists[kind]:write(('%s:%d: %s\n'):format(path, number, text:match '^%s*(.*)')) end
end

-- The failing branch of an assertion does not count.
local function read_gcov()
  local path, number, text
  for line in io.lines() do
    local runs, its_number, its_text = line:match '^%s*([-%d#=*]+):%s*(%d+):(.*)'
    local name, calls = line:match '^function (%S+) called (%d+)'
    if runs then number, text = tonumber(its_number) or 0, its_text end
    if runs and number == 0 and text:find '^Source:' then
      path = text:match '^Source:(.*%.c)$'
    elseif path and name then
      note('functions', path, number + 1, name, calls ~= '0')
    elseif path and runs and runs ~= '-' then
      note('lines', path, number, text, not runs:find '[#=]')
    elseif path and line:find '^branch' and not text:find 'assert%(' then
      note('branches', path, number, text, line:find 'taken [1-9]' ~= nil)
    end
  end
end

-- Finds the lines that have code, and those in which a function begins.
---@param prototype any
---@param has_code table<integer, boolean>
---@param begins table<integer, boolean>
local function survey(prototype, has_code, begins)
  local info = util.funcinfo(prototype)
  begins[info.linedefined] = true
  for pc = 1, info.bytecodes - 1 do has_code[util.funcinfo(prototype, pc).currentline] = true end
  for i = 1, info.gcconsts do
    local constant = util.funck(prototype, -i)
    if type(constant) == 'proto' then survey(constant, has_code, begins) end
  end
end

---@param path string
local function read_lua(path)
  local file = io.open(dir .. '/lua/' .. path:gsub('^lua/app', 'flotilla'):gsub('^lua/', ''):gsub('/', '-'))
  local flags, has_code, begins, number = file and file:read '*a' or '', {}, {}, 0 -- as lua_lines.c has written them
  survey(assert(loadfile(path)), has_code, begins)
  for text in io.lines(path) do
    number = number + 1
    local flag = flags:byte(number + 1) or 0
    if begins[number] then note('functions', path, number, text, flag >= 2) end
    if has_code[number] and not text:find '^%s*end$' then note('lines', path, number, text, flag % 2 == 1) end
  end
end

---@param count integer[]
---@return number
local function percent(count) return 100 * count[1] / count[2] end

read_gcov()
for i = 2, #arg do read_lua(arg[i]) end
table.insert(folders, table.remove(folders, 1))
print(('%-24s%20s%20s%20s'):format('reached', unpack(KINDS)))
for _, folder in ipairs(folders) do
  io.write(('%-24s'):format(folder))
  for _, kind in ipairs(KINDS) do
    local count = counts[folder][kind]
    if count[2] > 0 then io.write(('%9.1f %% of %5d'):format(percent(count), count[2])) end
  end
  print()
end
local exempt_percent = percent { exempt_lines, exempt_lines + counts.all.lines[2] }
local is_met = percent(counts.all.functions) >= FUNCTIONS_GOAL and percent(counts.all.lines) >= LINES_GOAL and exempt_percent <= EXEMPT_MAX
print(('\nexempt: %.1f %% of all lines. What never ran: %s/{%s}.txt'):format(exempt_percent, dir, table.concat(KINDS, ',')))
print(('the goal is %s: %d %% of the functions and %d %% of the lines, with at most %d %% exempt'):format(is_met and 'met' or 'NOT MET',
  FUNCTIONS_GOAL, LINES_GOAL, EXEMPT_MAX))
os.exit(is_met and 0 or 1)
