-- attempts: endless recursion through the callback of gsub, to overflow the C stack
-- expect: ERR_SCRIPT
local function f() return (('x'):gsub('x', f)) end
return f()
