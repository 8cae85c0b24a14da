-- Checks the source tree against rules that the compiler does not know. Runs as a test; prints a line for each finding.
--
--   luajit tools/check_style.lua [SOURCE_DIR]
--
-- Each rule is a function check_*(). It reports findings with `bad(path, line, text)`.

local root = arg[1] or '.'
local findings = 0

local function bad(path, line, text)
  findings = findings + 1
  print(('%s:%d: %s'):format(path, line or 1, text))
end

local function run(command)
  local pipe = assert(io.popen(command))
  local out = pipe:read('*a')
  pipe:close()
  return out
end

local function read(path)
  local file = io.open(root .. '/' .. path, 'rb')
  if not file then return nil end
  local text = file:read('*a')
  file:close()
  return text
end

-- Returns path and text of all tracked files, and of new ones that git does not ignore. Deleted files are left out.
local function tree()
  local out = run(('cd %q && git ls-files --cached --others --exclude-standard 2>/dev/null'):format(root))
  local files = {}
  for path in out:gmatch('[^\n]+') do
    local text = read(path)
    if text then files[#files + 1] = { path = path, text = text } end
  end
  table.sort(files, function(a, b) return a.path < b.path end)
  return files
end

-- Iterates over the lines of a text: number and line.
local function lines(text)
  local n = 0
  return coroutine.wrap(function()
    for line in (text .. '\n'):gmatch('(.-)\n') do
      n = n + 1
      coroutine.yield(n, line)
    end
  end)
end

local function is_c(path) return path:match('%.[ch]$') ~= nil end

-- Third-party headers, and for each the files that may include it (Lua patterns).
local third_party = {
  { '^uv%.h$', { '^runtime/uv/', '^client/uv', '^bench/' } },
  { '^rocksdb/', { '^runtime/storage/engine/engine_rocks[^/]*%.c$', '/engine_shortage_test%.c$', '/range_tombstone%.h$',
    '/salvage_rocks_test%.c$', '^bench/' } },
  { '^sodium', { '^runtime/base/sign[^/]*%.c$', '^runtime/base/digest[^/]*%.c$', '^runtime/base/password%.c$',
    '^runtime/base/sha256%.c$', '^runtime/base/hex%.c$', '^cli/repository/sealed%.c$', '^cli/repository/changes%.c$',
    '^runtime/net/seal[^/]*%.c$' } },
  { '^lua%.h$', { '^runtime/script/', '^sim/lua/', '^sim/reach/', '^sim/cluster/values%.h$' } },
  { '^lauxlib%.h$', { '^runtime/script/', '^sim/lua/', '^sim/cluster/loads/side_lua%.h$', '^sim/cluster/values%.c$' } },
  { '^lualib%.h$', { '^runtime/script/', '^sim/cluster/loads/side_lua%.c$' } },
  { '^openssl/', { '^runtime/tls/', '^client/connections/tls[^/]*%.[ch]$', '^runtime/script/app/redis%.c$' } },
  { '^microhttpd%.h$', { '^runtime/node/http/http_int%.h$' } },
  { '^histedit%.h$', { '^cli/' } },
  { '^xxhash%.h$', { '^runtime/base/' } },
}

local function check_includes(file)
  for n, line in lines(file.text) do
    local angled = line:match('^%s*#%s*include%s*<([^>]+)>')
    if angled then
      for _, entry in ipairs(third_party) do
        if angled:match(entry[1]) then
          local allowed = false
          for _, place in ipairs(entry[2]) do allowed = allowed or file.path:match(place) end
          if not allowed then bad(file.path, n, ('<%s> may not be included here'):format(angled)) end
        end
      end
    end
    local quoted = line:match('^%s*#%s*include%s*"([^"]+)"')
    if quoted and (quoted:match('%.%./') or quoted:match('^runtime/')) then
      bad(file.path, n, ('"%s": include "layer/face.h", or a file of this folder by its name'):format(quoted))
    end
  end
end

local function check_header(file)
  if not file.path:match('%.h$') then return end
  if not file.text:match('#pragma once') then bad(file.path, 1, 'a header begins with #pragma once') end
end

-- Functions declared in runtime/<layer>/<file>.h must begin with the name of the file, its folder or the layer. A few
-- headers may also use these prefixes:
local other_prefixes = {
  ['runtime/config/schema_check.h'] = { 'config' },
  ['runtime/base/codec.h'] = { 'load', 'put', 'store', 'take', 'varint' },
  ['runtime/base/buf.h'] = { 'bytes' }, ['runtime/storage/store/store.h'] = { 'storage' },
  ['runtime/storage/apply/command.h'] = { 'storage' }, ['runtime/uv/world.h'] = { 'world' },
}
local function check_names(file)
  local layer, folder, stem = file.path:match('^runtime/([%w_]+)/([%w_/]-)([%w_]+)%.h$')
  -- test fixtures, and the interpreter of Raft's test scripts, have prefixes of their own
  if not layer or stem:match('_fixture$') or file.path:match('^runtime/raft/script/') then return end
  local prefixes = { layer, (stem:gsub('_int$', '')) }
  if folder ~= '' then prefixes[#prefixes + 1] = folder:sub(1, -2) end
  for _, more in ipairs(other_prefixes[file.path] or {}) do prefixes[#prefixes + 1] = more end
  for n, line in lines(file.text) do
    -- A declaration at the start of a line: type words, perhaps stars, a name, an opening parenthesis.
    local name = line:match('^[%a_][%w_%s%*]-[%s%*]([%a_][%w_]*)%s*%(')
    if name and not line:match('^%s*#') and not line:match('typedef') and not line:match('^return')
      and not line:match('__attribute__') and name:match('^%l') then
      local found = false
      for _, prefix in ipairs(prefixes) do
        found = found or name:sub(1, #prefix + 1) == prefix .. '_' or name == prefix
      end
      if not found then
        bad(file.path, n, ('%s() should begin with %s_'):format(name, table.concat(prefixes, '_ or ')))
      end
    end
  end
end

-- Hand-written codecs take their field numbers from "fields/FILE.h" (proto/README.md). Tests may have literal ones.
-- For each function that takes a field number, the position of that argument:
local field_arguments = {
  ['pb_put_[%w_]+'] = 2, ['pb_append_[%w_]+'] = 2, ['pb_[%w_]+_size'] = 1, ['client_message_u64'] = 2,
  ['client_message_bytes'] = 2, ['node_put_status'] = 2, ['kv_put_result'] = 2, ['pb_last'] = 2,
}
local function check_field_numbers(file)
  local top = file.path:match('^%a+')
  if top ~= 'runtime' and top ~= 'client' and top ~= 'cli' and top ~= 'sim' then return end
  if file.path:match('_test%.c$') or file.path:match('fixture') then return end
  local code = file.text:gsub('/%*.-%*/', function(comment) return (comment:gsub('[^\n]', ' ')) end)
  local function report(at)
    local _, before = code:sub(1, at):gsub('\n', '')
    bad(file.path, before + 1, 'a literal field number: use its PB_ constant, or protobuf-c (proto/README.md)')
  end
  for name, position in pairs(field_arguments) do
    local searched = code:find(name:match('^[%w_]+'), 1, true) and code or ''
    for at, list in searched:gmatch('()%f[%w_]' .. name .. '(%b())') do
      local argument = list:sub(2, -2):gsub('%b()', ''):match(('[^,]*,'):rep(position - 1) .. '([^,]*)') or ''
      if argument:match('^%s*%d') or argument:match('[?:]%s*%d') then report(at) end
    end
  end
  if not code:match('struct pb_field') then return end
  for at in code:gmatch('()[.>]number%s*[=!<>]=?%s*%d') do report(at) end
  for at, cases in code:gmatch('()switch %([%w_]+[.>-]+number%) (%b{})') do
    if cases:match('case %d') then report(at) end
  end
end

local lines_max = 900
local function check_size(file)
  if not (is_c(file.path) or file.path:match('%.lua$') or file.path:match('%.sh$')) then return end
  local _, count = file.text:gsub('\n', '')
  if count > lines_max then
    bad(file.path, count, ('%d lines: more than %d: split the file by subject'):format(count, lines_max))
  end
end

-- Markers of unfinished work, and paths that exist on one machine only. Here and in `private_words`, each entry is
-- written in two halves, so that this file itself passes the check.
local forbidden = { 'TO' .. 'DO', 'FIX' .. 'ME', 'XX' .. 'X:', '/wo' .. 'rk/', '/tm' .. 'p/w/', '/home' .. '/%l+/' }
-- Words that must not be used, and what to write instead. Remove a word from the tree before you add it here.
local private_words = {
  ['wel' .. 'come'] = 'allowed, or accepted',
  ['good' .. 'bye'] = 'final error frame',
  ['wit' .. 'ness'] = 'store identity check',
  ['led' .. 'ger'] = 'wal_index',
  ['to' .. 'y'] = 'fake',
  ['ri' .. 'g'] = 'fixture',
  ['be' .. 'at'] = 'heartbeat',
  ['he' .. 'ar'] = 'receive, or learn',
  ['he' .. 'ars'] = 'receives, or learns',
  ['ne' .. 'ws'] = 'message, report, or changed metadata',
  ['wis' .. 'hes'] = 'desired states, or directives',
  ['tai' .. 'ls'] = 'ends, or suffixes',
  ['do' .. 'or'] = 'script API',
  ['gue' .. 'st'] = 'unknown peer',
  ['wi' .. 'sh'] = 'desired state, or directive',
  ['boo' .. 'ts'] = 'start counter, or starts',
  ['unw' .. 'ell'] = 'unhealthy',
  ['bor' .. 'der'] = 'boundary, or end key',
}
-- The files that may use such a word (Lua patterns): they keep, test or document an old name, or mean something else by
-- it.
local exceptions = {
  ['gue' .. 'st'] = { '^bench/peers/' },
  ['led' .. 'ger'] = { '^examples/apps/', '^docs/%a+/procedures%.md$', '^tests/CMakeLists%.txt$', '^tests/lib/rows%-lib' },
  ['do' .. 'or'] = { '^tests/lib/rows%-lib' },
  ['wi' .. 'sh'] = { '^proto/', '^docs/reference/wire', '^CHANGELOG' },
  ['boo' .. 'ts'] = { '^proto/', '^docs/reference/wire', '^runtime/storage/testing/fixture%.h$', '/snapshot/damage_test%.c$',
    '%.pb%.go$' },
  ['unw' .. 'ell'] = { '^CHANGELOG', '^runtime/script/policy/filter%.c$', '^runtime/script/policy/view_test%.c$', '/policy_check%.sh$' },
  ['bor' .. 'der'] = { '%.css$', '^spec/admin_spec', '^CHANGELOG', '^docs/internals/traps', '^lua/lib/bor', '/policy_check%.sh$',
    '^runtime/storage/apply/sessions_test%.c$', '^runtime/script/policy/sources%.c$' },
}

local function is_exception(word, path)
  for _, place in ipairs(exceptions[word] or {}) do
    if path:match(place) then return true end
  end
  return false
end

local function has_word(text, word)
  local at = 0
  repeat at = text:find(word, at + 1, true) until not at or text:match('^%f[%a]%a+', at) == word
  return at ~= nil
end

local function check_private_words(file, n, line)
  -- a field of a message keeps its released name
  local prose = line:gsub('PB_[%u_]+', ''):gsub('[.>]wi' .. 'sh%f[%W]', ''):gsub('[.>]boo' .. 'ts%f[%W]', '')
  for word in prose:lower():gmatch('%a+') do
    if private_words[word] and not is_exception(word, file.path) then
      bad(file.path, n, ('"%s": write %s'):format(word, private_words[word]))
    end
  end
end

-- Checks each line for the words above, for its length, and for white space at its end.
local function check_lines(file)
  if file.text:find('\0', 1, true) or file.path:match('^fuzz/corpus/') then return end
  -- Few files have any such word, and a plain search of a whole file is much faster than patterns on its lines.
  local lower, suspects, has_private = file.text:lower(), {}, false
  for _, word in ipairs(forbidden) do
    if file.text:find(word:match('^[^%%]*'), 1, true) then suspects[#suspects + 1] = word end
  end
  for word in pairs(private_words) do has_private = has_private or has_word(lower, word) end
  for n, line in lines(file.text) do
    for _, word in ipairs(suspects) do
      if line:match(word) then bad(file.path, n, ('"%s" must not be in the tree'):format(word)) end
    end
    if has_private then check_private_words(file, n, line) end
    if #line > 120 and is_c(file.path) then
      local columns = #line:gsub('[\128-\191]', '') -- without the continuation bytes of UTF-8
      local text_row = line:match('^%s*{?%s*"') -- a line that begins with a string may be longer
      if columns > 120 and not text_row then bad(file.path, n, ('%d columns'):format(columns)) end
    end
    if line:match('[ \t]', -1) and (is_c(file.path) or file.path:match('%.lua$')) then
      bad(file.path, n, 'white space at the end of the line')
    end
  end
end

-- Every top-level folder and every layer must have a README.md. The root of the project must have the files that this
-- function lists.
local function check_readmes(files)
  local have, folders = {}, {}
  for _, file in ipairs(files) do
    have[file.path] = true
    for _, pattern in ipairs { '^([%w_]+)/', '^(runtime/[%w_]+)/', '^(sim/[%w_]+)/' } do
      local dir = file.path:match(pattern)
      if dir then folders[dir] = true end
    end
  end
  for dir in pairs(folders) do
    if not have[dir .. '/README.md'] then bad(dir .. '/README.md', 1, 'a top-level folder or a layer has a README.md') end
  end
  for _, path in ipairs { 'README.md', 'ARCHITECTURE.md', 'CONTRIBUTING.md', 'CHANGELOG.md', 'SECURITY.md', 'LICENSE' } do
    if not have[path] then bad(path, 1, 'is missing') end
  end
end

-- The index names every page of the manual. The decisions have an index of their own.
local function check_manual(files)
  local index = read 'docs/README.md' or ''
  for _, file in ipairs(files) do
    local page = file.path:match '^docs/(%l+/[^/]*%.md)$' or file.path:match '^docs/(%l[^/]*%.md)$'
    if page and not index:find('(' .. page .. ')', 1, true) and not index:find('`docs/' .. page, 1, true) then
      bad('docs/README.md', 1, ('does not name %s'):format(page))
    end
  end
end

-- The release notes and releases.txt name the same releases and commits.
local function check_releases()
  local listed, noted = {}, {}
  for release, commit in read('releases.txt'):gmatch '\n([%d.]+) +(%x+)' do listed[#listed + 1] = release .. ' ' .. commit end
  for release, commit in read('CHANGELOG.md'):gmatch '\n## ([%d.]+) %(commit (%x+)%)' do
    table.insert(noted, 1, release .. ' ' .. commit)
  end
  if table.concat(listed, ', ') ~= table.concat(noted, ', ') then
    bad('releases.txt', 1, 'differs from the headings of CHANGELOG.md: ' .. table.concat(noted, ', '))
  end
end

-- Returns the anchors of a page as a set: its headings, and the <a id> that a renamed one has left.
local known_anchors = {}
local function anchors_of(text)
  if known_anchors[text] then return known_anchors[text] end
  local anchors = {}
  known_anchors[text] = anchors
  for heading in ('\n' .. text:gsub('\n```.-\n```', '')):gmatch '\n#+ ([^\n]*)' do
    anchors[heading:lower():gsub('[^%w_ -]', ''):gsub(' ', '-')] = true
  end
  return anchors
end

-- Relative links in Markdown must lead to a file or folder, and to a heading if they name one.
local function check_links(file)
  if not file.path:match('%.md$') then return end
  local dir = file.path:match('^(.*)/[^/]*$') or '.'
  for n, line in lines(file.text) do
    for target, anchor in line:gmatch('%]%(([^)#%s]*)#?([^)%s]*)%)') do
      local text = target == '' and file.text or read(dir .. '/' .. target)
      if not target:match('^%a+:') and not text then
        local is_dir = os.execute(('test -d %q'):format(root .. '/' .. dir .. '/' .. target))
        if is_dir ~= 0 and is_dir ~= true then bad(file.path, n, ('link to "%s", which does not exist'):format(target)) end
      elseif text and anchor ~= '' and not anchors_of(text)[anchor] then
        bad(file.path, n, ('link to "%s#%s": there is no such heading'):format(target, anchor))
      end
    end
  end
end

-- Runs a checker on those of `paths` that have changed since they passed it. Returns its output if it fails.
local function check_changed(paths, config, checker)
  local list = os.tmpname()
  local file = assert(io.open(list, 'w'))
  file:write(table.concat(paths, '\n'))
  file:close()
  local out = run(('cd %q && tools/check_changed.sh %s -- %s <%q 2>&1 && echo passed'):format(root, config, checker, list))
  os.remove(list)
  if out:sub(-7) ~= 'passed\n' then return out end
end

local function check_format(files)
  local list, seen = {}, {}
  for _, file in ipairs(files) do
    if is_c(file.path) then list[#list + 1] = file.path end
  end
  if run('command -v clang-format') == '' then
    print('SKIP: clang-format is not installed')
    return
  end
  local out = check_changed(list, '.clang-format', 'clang-format --dry-run -Werror')
  if not out then return end
  for path, n in out:gmatch('([^\n:]+):(%d+):%d+: error: code should be clang%-formatted') do
    if not seen[path] then bad(path, tonumber(n), 'is not formatted (make format)') end
    seen[path] = true
  end
  if not next(seen) then bad('.clang-format', 1, out) end
end

local function check_luacheck(files)
  local list = {}
  for _, folder in ipairs { 'lua', 'client/lua', 'spec', 'config', 'examples', 'tools' } do
    for _, file in ipairs(files) do
      if file.path:match('^' .. folder .. '/.*%.lua$') then list[#list + 1] = file.path end
    end
  end
  local out = check_changed(list, '.luacheckrc', 'luacheck --quiet --no-color')
  if not out then return end
  local before = findings
  for path, n, text in out:gmatch('%s*([^\n:%s]+%.lua):(%d+):%d+: ([^\n]+)') do bad(path, tonumber(n), text) end
  if findings == before then bad('.luacheckrc', 1, out) end
end

-- A mutation (tools/mutate.lua) replaces some lines of a source file. These lines must still occur there exactly once.
local function check_mutation(file)
  local layer = file.path:match('^(.*)/mutations/[^/]*%.txt$')
  if not layer then return end
  local parts = 0
  for name, old in file.text:gmatch('\nfile: ([^\n]*)\n<<<<\n(.-)\n====\n') do
    local code = read(layer .. '/' .. name) or ''
    local _, last = code:find(old, 1, true)
    parts = parts + 1
    if not last or code:find(old, last + 1, true) then
      bad(file.path, 4, ('its old lines do not occur exactly once in %s/%s any more: update the mutation'):format(
        layer, name))
    end
  end
  if parts == 0 then bad(file.path, 2, 'is not a mutation (see tools/mutate.lua)') end
end

-- The list of a simulator names mutations as LAYER/NAME. The runner would not notice a wrong name.
local function check_mutation_list(file)
  if not file.path:match('^sim/.*/mutations%.txt$') then return end
  for n, line in lines(file.text) do
    local layer, name = line:match('^([%w_]+)/([%w_]+)')
    local pattern = (layer == 'client' or layer == 'cli') and '%s/mutations/%s.txt' or 'runtime/%s/mutations/%s.txt'
    if layer and not read(pattern:format(layer, name)) then bad(file.path, n, 'names no mutation') end
  end
end

-- A trap is a known way to lose data. docs/internals/traps.md must have a row for each trap. Each test that a row links
-- to must exist, and have the number of the trap in its name (_d07_ for trap D7).
-- `trap_ranges`: the numbers of all traps.
local trap_ranges = { { 1, 80 }, { 89, 95 } }
local function check_traps(files)
  local page, text, tests, rows = 'docs/internals/traps.md', nil, {}, {}
  for _, file in ipairs(files) do
    if file.path == page then text = file.text end
    if file.path:match('_test%.c$') then
      for name in file.text:gmatch('\nTEST%(([%w_]+)%)') do tests[file.path .. ' ' .. name] = true end
    end
  end
  for n, line in lines(text or '') do
    local trap, rest = line:match('^| D(%d+) |(.*)$')
    if trap then
      rows[tonumber(trap)] = true
      for name, path in rest:gmatch('%[`([%w_]+)`%]%(%.%./%.%./([^)]*)%)') do
        if not tests[path .. ' ' .. name] then bad(page, n, ('%s has no test %s'):format(path, name)) end
        if ('_' .. name):match('_d0*(%d+)_') ~= trap then bad(page, n, ('%s is not named after trap D%s'):format(name, trap)) end
      end
    end
  end
  for _, range in ipairs(trap_ranges) do
    for trap = range[1], range[2] do
      if not rows[trap] then bad(page, 1, ('trap D%d has no row'):format(trap)) end
    end
  end
end

-- A fault is a reason to reject an assertion; assertion.h lists each as X(number, NAME, ...). Clients get only the
-- number, so docs/reference/assertions.md must have a row for each fault.
local function check_faults()
  local page = 'docs/reference/assertions.md'
  local text, header = read(page) or '', read 'runtime/assert/assertion.h' or ''
  for number, name in header:gmatch '\n *X%((%d+), ([%u_]+), ' do
    local row = ('\n| %s | `%s` |'):format(number, name)
    if name ~= 'NONE' and not text:find(row, 1, true) then bad(page, 1, ('has no row for fault %s, %s'):format(number, name)) end
  end
end

-- Prometheus does not complain about an unknown metric: its alert never fires, and its panel stays empty.
local function check_metrics(files)
  local known = {}
  for _, file in ipairs(files) do
    if file.path:match '^runtime/node/.*%.c$' and not file.path:match '_test%.c$' then
      for name in file.text:gmatch '"([%l%d_]+)[" {]' do known[name] = true end
    end
  end
  for _, path in ipairs { 'config/monitoring/alerts.yml', 'config/monitoring/grafana.json' } do
    for n, line in lines(read(path) or '') do
      for name in line:gmatch '[%w_]+' do
        local is_metric = name:match '^flotilla_' or name:match '^raft_'
        local histogram = name:match '(.*)_bucket$' or name:match '(.*)_sum$' or name:match '(.*)_count$'
        if is_metric and not known[name] and not known[histogram] then bad(path, n, ('no node has the metric %s'):format(name)) end
      end
    end
  end
end

local files = tree()
for _, file in ipairs(files) do
  if is_c(file.path) then
    check_includes(file)
    check_header(file)
    check_names(file)
    check_field_numbers(file)
  end
  check_size(file)
  check_lines(file)
  check_links(file)
  check_mutation(file)
  check_mutation_list(file)
end
check_readmes(files)
check_manual(files)
check_releases()
check_traps(files)
check_faults()
check_metrics(files)
check_format(files)
check_luacheck(files)

if findings > 0 then
  print(('tidy: %d findings in %d files'):format(findings, #files))
  os.exit(1)
end
print(('tidy: %d files, no findings'):format(#files))
