-- attempts: concatenates megabytes again and again. Lua reuses the equal string `whole`, so nothing is allocated
-- expect: ERR_BUDGET
-- instructions: 20000
local a = ('x'):rep(3e6)
local whole = a .. a
while true do local again = a .. a end
