-- Which lines of the program the runs reach.

local util = require 'jit.util'
local values = require 'backup.values'

local lines = {}

local reached = {} ---@type table<string, table<integer, boolean>>  by the name of the chunk

function lines.record()
  debug.sethook(function(_, line)
    local source = debug.getinfo(2, 'S').source
    reached[source] = reached[source] or {}
    reached[source][line] = true
  end, 'l')
end

--- Adds the lines that have code, in a function and in those inside it.
---@param f any
---@param has_code table<integer, boolean>
local function add_lines(f, has_code)
  local info = util.funcinfo(f)
  for pc = 1, info.bytecodes - 2 do has_code[util.funcinfo(f, pc).currentline] = true end -- without the final return
  for i = 1, info.gcconsts do
    if type(util.funck(f, -i)) == 'proto' then add_lines(util.funck(f, -i), has_code) end
  end
  return has_code
end

function lines.report()
  debug.sethook()
  for source, is_reached in values.pairs(reached) do
    local count, missed = 0, {}
    for line in values.pairs(source:find 'cli/lua/' and add_lines(assert(loadfile(source:sub(2))), {}) or {}) do
      count, missed[#missed + 1] = count + 1, not is_reached[line] and line or nil
    end
    if count > 0 then print(('%s: %d of %d lines; not %s'):format(source:sub(2), count - #missed, count, table.concat(missed, ' '))) end
  end
end

return lines
