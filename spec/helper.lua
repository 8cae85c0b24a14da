-- Specs run outside of the sandbox for scripts. So this file defines simple versions of the globals that the sandbox
-- has. Tests in C cover the sandbox itself (runtime/script/sandbox/state_test.c), and the policies in it (host_test.c).
keys = { INF = setmetatable({}, { __tostring = function() return 'keys.INF' end }) }

jit.off() -- as in the sandbox; see sim/lua/sim.lua

local pool = {}
-- Returns a 64-bit number. In the sandbox it has a type of its own. Here it is a table, and equal numbers are the same
-- table, so that == works.
function u64(x)
  if type(x) == 'table' then return x end
  local text = type(x) == 'number' and ('%.0f'):format(x) or x
  assert(type(text) == 'string' and text:match('^%d+$') and #text <= 20, 'u64')
  pool[text] = pool[text] or setmetatable({}, { __tostring = function() return text end })
  return pool[text]
end

-- Returns the names of the modules in a folder of lua/, sorted.
function modules(folder)
  local names = {}
  local found = assert(io.popen(("cd lua && find '%s' -name '*.lua' 2>/dev/null"):format(folder)))
  for path in found:lines() do names[#names + 1] = path:sub(1, -5):gsub('/', '.') end
  found:close()
  table.sort(names)
  return names
end
