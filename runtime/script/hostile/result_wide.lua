-- attempts: returns 26 nested tables, each with four references to the next one: a deep copy would have 4^26 elements
-- expect: ERR_SCRIPT
local t = { 1, 2, 3, 4 }
for _ = 1, 25 do t = { t, t, t, t } end
return t
