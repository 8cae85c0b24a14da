-- Adds one known bug (a mutation) to a copy of a source folder, so that a script can check which tests find it.
--
--   luajit tools/mutate.lua MUTATION.txt SOURCE_DIR COPY_DIR     writes the changed files to COPY_DIR
--   luajit tools/mutate.lua --list DIR                           prints the name of each mutation, and what it breaks
--
-- A mutation is a text file:
--
--   # what it breaks
--   file: leader.c
--   <<<<
--   old lines
--   ====
--   new lines
--   >>>>
--
-- The old lines must occur exactly once in the source file; otherwise this program fails. The part from "file:" on may
-- be repeated: some bugs have an effect only if the code is changed in several places.

local function read(path)
  local file = assert(io.open(path, 'rb'))
  local text = file:read('*a')
  file:close()
  return text
end

-- Reads a mutation. Returns a list of changes { file, old, new }; its field `why` says what the mutation breaks.
local function parse(path)
  local text = read(path)
  local why, parts = text:match('^# ([^\n]*)\n(file: .*>>>>\n)$')
  local mutation = { why = why }
  for name, old, new in (parts or ''):gmatch('file: ([^\n]*)\n<<<<\n(.-)\n====\n(.-)\n?>>>>\n') do
    mutation[#mutation + 1] = { file = name, old = old, new = new }
  end
  if #mutation == 0 then error(path .. ': is not a mutation (see tools/mutate.lua)', 0) end
  return mutation
end

-- Returns the files in `dir` and its subfolders whose paths match `pattern`, sorted. The paths are relative to `dir`.
local function files(dir, pattern)
  local list = {}
  local pipe = io.popen(('find %q -type f -printf "%%P\\n" | sort'):format(dir))
  for name in pipe:lines() do
    if name:match(pattern) then list[#list + 1] = name end
  end
  pipe:close()
  return list
end

if arg[1] == '--list' then
  for _, name in ipairs(files(arg[2], '%.txt$')) do
    print(name:gsub('%.txt$', '') .. '\t' .. parse(arg[2] .. '/' .. name).why)
  end
  return
end

local mutation, from, to = parse(arg[1]), arg[2], arg[3]
local texts = {}
for _, part in ipairs(mutation) do
  local text = texts[part.file] or read(from .. '/' .. part.file)
  local at, last = text:find(part.old, 1, true)
  if not at or text:find(part.old, last + 1, true) then
    error(('%s: its old lines do not occur exactly once in %s'):format(arg[1], part.file), 0)
  end
  texts[part.file] = text:sub(1, at - 1) .. part.new .. text:sub(last + 1)
end
for name, text in pairs(texts) do
  local out = assert(io.open(to .. '/' .. name, 'wb'))
  out:write(text)
  out:close()
end
