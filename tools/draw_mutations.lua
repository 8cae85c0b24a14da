-- Draws mechanical mutations of C files at random, and writes each as a file for tools/mutate.lua.
--
--   luajit tools/draw_mutations.lua SEED COUNT FOLDER FILE...     writes FOLDER/1.txt and so on, and prints each
--
-- Every place in a function's body at which an operator applies is equally likely. Assertions, log lines, comments and
-- strings are left alone. The same seed and files give the same mutations.

-- Each is a pattern, what replaces it, and the name of the operator. The project's format has spaces around operators.
local OPERATORS = {
  { ' ==%f[%s]', ' !=', 'flipped comparison' }, { ' !=%f[%s]', ' ==', 'flipped comparison' },
  { ' <%f[%s]', ' >=', 'flipped comparison' }, { ' >%f[%s]', ' <=', 'flipped comparison' },
  { ' <=%f[%s]', ' >', 'flipped comparison' }, { ' >=%f[%s]', ' <', 'flipped comparison' },
  { ' <%f[%s]', ' <=', 'off by one' }, { ' >%f[%s]', ' >=', 'off by one' },
  { ' <=%f[%s]', ' <', 'off by one' }, { ' >=%f[%s]', ' >', 'off by one' },
  { ' [+-] 1%f[^%w]', '', 'off by one' },
  { ' &&%f[%s]', ' ||', '|| for &&' }, { ' ||%f[%s]', ' &&', '&& for ||' },
  { ' %+%f[%s]', ' -', '- for +' }, { ' %-%f[%s]', ' +', '+ for -' },
  { '!%f[%w(]', '', 'dropped negation' },
  { '%f[%w_]true%f[^%w_]', 'false', 'flipped constant' }, { '%f[%w_]false%f[^%w_]', 'true', 'flipped constant' },
}

---@class mutation.Site
---@field file string
---@field text string  of the whole file
---@field from integer
---@field to integer
---@field new string
---@field name string

---@param text string
---@return string  as long as the text, with spaces instead of what is not to be mutated
local function code_of(text)
  local function blank(part) return (part:gsub('[^\n]', ' ')) end
  text = text:gsub('/%*.-%*/', blank):gsub('\\"', '  '):gsub('"[^"\n]*"', blank)
  text = text:gsub('%f[%w_]assert%b();', blank):gsub('%f[%w_]logger_%w+%b();', blank):gsub('%(void%)[%w_!]+;?', blank)
  return (('}\n' .. text .. '\n{\n'):gsub('%f[^\n%z]}\n.-\n{\n', blank):sub(3, -4))
end

---@param statement string  up to its semicolon
---@return boolean  it is a call, an assignment, an increment or a jump in a loop
local function may_drop(statement)
  if statement == 'break' or statement == 'continue' or statement == 'return' then return true end
  local is_keyword = statement:match('^[%w_]+%s+[%w_*(]') or statement:match('^return%f[^%w_]') -- or a declaration
  return not is_keyword and not statement:match('^default:') and statement:match('^[%w_*(+-]') ~= nil
end

---@param file string
---@param sites mutation.Site[]
local function add_sites(file, sites)
  local input = assert(io.open(file, 'rb'))
  local text = input:read('*a')
  local code = code_of(text)
  input:close()
  local function add(from, after, new, name)
    sites[#sites + 1] = { file = file, text = text, from = from, to = after - 1, new = new, name = name }
  end
  for _, operator in ipairs(OPERATORS) do
    for from, after in code:gmatch('()' .. operator[1] .. '()') do add(from, after, operator[2], operator[3]) end
  end
  for before, from in code:gmatch('([;{}):e])%s*\n +()%f[%S]') do -- `e`: else
    local statement, after = code:match('^([^;]*)();', from)
    local is_whole = statement and not statement:gsub('%b()', ''):gsub('%b{}', ''):find('[(){}]')
    local goes_on = before == '{' and statement and statement:find('^%.') -- an initialiser
    if is_whole and not goes_on and may_drop(statement) then add(from, after, '', 'dropped statement') end
  end
end

---@param site mutation.Site
---@return string  the mutation's file, with as many lines before the site as make it unique
---@return string  a line for people
local function describe(site)
  local text = site.text
  local function line_start(at) return text:sub(1, at - 1):match('.*\n()') or 1 end
  local first, last = line_start(site.from), text:find('\n', site.to + 1, true) - 1
  local old = text:sub(first, last):gsub('%s+', ' ')
  local new = (text:sub(first, site.from - 1) .. site.new .. text:sub(site.to + 1, last)):gsub('%s+', ' ')
  while text:find(text:sub(first, last), 1, true) ~= first or text:find(text:sub(first, last), last + 1, true) do
    first = line_start(first - 1)
  end
  local line = select(2, text:sub(1, site.from):gsub('\n', '')) + 1
  local why = ('%s:%d: %s'):format(site.file, line, site.name)
  return ('# %s\nfile: %s\n<<<<\n%s\n====\n%s\n>>>>\n'):format(why, site.file, text:sub(first, last),
    text:sub(first, site.from - 1) .. site.new .. text:sub(site.to + 1, last)), ('%s\n    -%s\n    +%s'):format(why, old, new)
end

local seed, count, folder, sites = tonumber(arg[1]), tonumber(arg[2]), arg[3], {}
if not (seed and count and arg[4]) then error('usage: luajit tools/draw_mutations.lua SEED COUNT FOLDER FILE...', 0) end
for i = 4, #arg do add_sites(arg[i], sites) end
math.randomseed(seed)
print(('%d of %d possible mutations'):format(math.min(count, #sites), #sites))
for i = 1, math.min(count, #sites) do
  local other = math.random(i, #sites)
  sites[i], sites[other] = sites[other], sites[i]
  local mutation, summary = describe(sites[i])
  local out = assert(io.open(('%s/%d.txt'):format(folder, i), 'wb'))
  out:write(mutation)
  out:close()
  print(i .. ' ' .. summary)
end
