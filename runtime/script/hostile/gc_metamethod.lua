-- attempts: gives a table an endless __gc, then allocates for ever. This version of Lua ignores the __gc of tables
-- expect: ERR_BUDGET
setmetatable({}, { __gc = function() while true do end end })
local t = {}
while true do t = { t } if #t > 9 then t = {} end end
