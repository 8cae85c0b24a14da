-- Writes the generated parts of some pages in docs/. Such a part is between the lines "<!-- generated ... -->" and
-- "<!-- end of the generated part -->".
--
--   luajit tools/manual.lua PROGRAM           updates the pages; PROGRAM: the program `flotilla`
--   luajit tools/manual.lua PROGRAM --check   changes nothing, and exits with 1 if a page is out of date
--
--   page                              source of the generated part
--   docs/reference/command-line.md    `flotilla help --markdown`
--   docs/reference/commands/*.md      `flotilla help`; this entire folder is generated
--   docs/reference/metrics.md         the definitions of the metrics in runtime/
--   docs/reference/alerts.md          config/monitoring/alerts.yml
--   docs/reference/configuration.md   config/schema.lua
--   docs/reference/redis.md           the commands that lua/redis declares
--   docs/reference/limits.md          tools/limits.lua, with the constants of the sources
local program, check = arg[1], arg[2] == '--check'
local root = arg[0]:match('^(.*)/tools/[^/]*$') or '.'
assert(program, 'usage: luajit tools/manual.lua PROGRAM [--check]')

local function read(path)
  local file = assert(io.open(path, 'rb'))
  local text = file:read '*a'
  file:close()
  return text
end

-- Returns the output of a shell command, which must succeed. LuaJIT does not report the exit code of a pipe.
local function output(command)
  local pipe = assert(io.popen(command .. ' && echo ok'))
  local text = pipe:read '*a'
  pipe:close()
  assert(text:sub(-3) == 'ok\n', command .. ' failed')
  return text:sub(1, -4)
end

-- ---- Options of a node -------------------------------------------------------------------------------------------

local units = { size = 'bytes', duration = 'time' }

local function default_text(value, option)
  if option.type == 'names' then return ('`%s`'):format(table.concat(value, '`, `')) end
  if type(value) == 'table' then return 'empty' end
  if value == '' then return option.empty or 'empty' end
  return ('`%s`'):format(tostring(value))
end

-- Returns the text of the column "values": the choices of an option, or its type and limits.
local function values_of(option)
  if option.choices and option.type == 'text' then return '`' .. table.concat(option.choices, '`, `') .. '`' end
  local kind = units[option.type] or option.type
  if option.min and option.max then return ('%s, %s to %s'):format(kind, option.min, option.max) end
  if option.max then return ('%s, at most %s'):format(kind, option.max) end
  return kind
end

-- Adds a table of the options to `lines`, and then a section for each group of options.
local function add_options(lines, prefix, options)
  local groups = {}
  lines[#lines + 1] = '| option | default | values | meaning |'
  lines[#lines + 1] = '|---|---|---|---|'
  for _, option in ipairs(options) do
    if option.type == 'table' then
      groups[#groups + 1] = option
    else
      local default = option.default == nil and 'must be set' or default_text(option.default, option)
      local doc = option.doc .. (option.live and ' Can change while the node runs.' or '')
      lines[#lines + 1] = ('| `%s%s` | %s | %s | %s |'):format(prefix, option.name, default, values_of(option), doc)
      for _, item in ipairs(option.options or {}) do
        lines[#lines + 1] = ('| `%s%s[].%s` | must be set | %s | %s |'):format(prefix, option.name, item.name, values_of(item), item.doc)
      end
    end
  end
  for _, group in ipairs(groups) do
    lines[#lines + 1] = ('\n## %s%s\n\n%s\n'):format(prefix, group.name, group.doc)
    add_options(lines, prefix .. group.name .. '.', group.options)
  end
end

local function configuration()
  local lines = { '## General\n' }
  add_options(lines, '', dofile(root .. '/config/schema.lua'))
  return table.concat(lines, '\n') .. '\n'
end

-- ---- Redis commands ----------------------------------------------------------------------------------------------

local function redis()
  package.path = root .. '/lua/?.lua'
  package.loaded['redis.native'] = {} -- only a node has it, and no declaration needs it
  require 'redis.catalog'
  local groups, names = {}, {}
  for _, command in ipairs(require('redis.commands').list) do
    if not names[command.group] then groups[#groups + 1], names[command.group] = command.group, {} end
    if command.name:sub(1, 1) ~= '.' then table.insert(names[command.group], command.name:upper()) end
  end
  table.sort(groups)
  local lines = { '| group | commands |', '|---|---|' }
  for _, group in ipairs(groups) do
    table.sort(names[group])
    lines[#lines + 1] = ('| %s | %s |'):format(group, table.concat(names[group], ', '))
  end
  return table.concat(lines, '\n') .. '\n'
end

-- ---- Pages -------------------------------------------------------------------------------------------------------

-- `flotilla help COMMAND` may ask a node, whose own verb would then replace the shipped one. The endpoint here is an empty
-- regular file, on which no node can listen.
local function help(arguments)
  local no_node = os.tmpname()
  local text = output(("'%s' --endpoint 'unix:%s' --timeout 1 help %s"):format(program, no_node, arguments))
  os.remove(no_node)
  return text
end

local function metric_sources()
  local sources = {}
  local find = "grep -rlE 'METRIC_(COUNTER|GAUGE|HISTOGRAM)' --include='*.c' --exclude='*_test.c' '%s/runtime' | LC_ALL=C sort"
  for path in output(find:format(root)):gmatch '[^\n]+' do sources[#sources + 1] = read(path) end
  return sources
end

local function path_of(page) return ('%s/docs/reference/%s.md'):format(root, page) end

local stale = 0

-- Changes a page from the text `old` to `new`, or with --check reports the difference. nil: the page does not exist.
local function update(page, old, new)
  if new == old then return end
  if check then
    stale = stale + 1
    print(('docs/reference/%s.md is out of date: run luajit tools/manual.lua PROGRAM'):format(page))
  elseif new then
    local file = assert(io.open(path_of(page), 'wb'))
    file:write(new)
    file:close()
    print(('docs/reference/%s.md: written'):format(page))
  else
    assert(os.remove(path_of(page)))
    print(('docs/reference/%s.md: removed'):format(page))
  end
end

local function update_part(page, part)
  local path = path_of(page)
  local text = read(path)
  local _, first = text:find '<!%-%- generated[^\n]*\n'
  assert(first, path .. ' has no generated part')
  local last = assert(text:find('<!-- end of the generated part -->', first, true), path .. ': the end is missing')
  update(page, text, text:sub(1, first) .. '\n' .. part .. '\n' .. text:sub(last))
end

local function update_commands()
  local index, pages = dofile(root .. '/tools/manual/commands.lua')(help)
  update_part('command-line', index)
  for name in output(("ls '%s/docs/reference/commands'"):format(root)):gmatch '([^\n]+)%.md\n' do
    update('commands/' .. name, read(path_of('commands/' .. name)), pages[name])
    pages[name] = nil
  end
  for name, text in pairs(pages) do update('commands/' .. name, nil, text) end
end

update_commands()
update_part('configuration', configuration())
update_part('redis', redis())
update_part('limits', dofile(root .. '/tools/limits.lua')(root, read))
update_part('metrics', dofile(root .. '/tools/manual/metrics.lua')(metric_sources()))
update_part('alerts', dofile(root .. '/tools/manual/alerts.lua')(read(root .. '/config/monitoring/alerts.yml')))
os.exit(stale == 0 and 0 or 1)
