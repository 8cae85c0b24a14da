-- Which lines of the program the runs reach. Each file is loaded behind some empty lines, so the hook needs only the line's number.

local util = require 'jit.util'
local values = require 'backup.values'

local lines = {}

local FILE_LINES = 1000
local reached, chunks, loaded = {}, {}, 0

--- Like loadfile().
---@param path string
---@return function
function lines.load(path)
  loaded = loaded + 1
  chunks[path] = assert(loadstring(('\n'):rep(loaded * FILE_LINES) .. assert(io.open(path)):read '*a', '@' .. path))
  return chunks[path]
end

function lines.record() debug.sethook(function(_, line) reached[line] = true end, 'l') end

--- Adds the lines that have code, in a function and in those inside it.
---@param f any
---@param has_code table<integer, boolean>
---@return table<integer, boolean>
local function add_lines(f, has_code)
  local info = util.funcinfo(f)
  for pc = 1, info.bytecodes - 3 do has_code[util.funcinfo(f, pc).currentline] = true end -- without the final return
  for i = 1, info.gcconsts do
    if type(util.funck(f, -i)) == 'proto' then add_lines(util.funck(f, -i), has_code) end
  end
  return has_code
end

function lines.report()
  debug.sethook()
  for path, chunk in values.pairs(chunks) do
    local count, missed = 0, {}
    for line in values.pairs(add_lines(chunk, {})) do
      count, missed[#missed + 1] = count + 1, not reached[line] and line % FILE_LINES or nil
    end
    print(('%s: %d of %d lines%s%s'):format(path, count - #missed, count, missed[1] and '; not ' or '', table.concat(missed, ' ')))
  end
end

return lines
