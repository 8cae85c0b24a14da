-- attempts: returns a list that has a table with a long key 100 times: the result would have 100 copies of the key
-- expect: ERR_SCRIPT
local row, t = { [('k'):rep(1e6)] = 1 }, {}
for i = 1, 100 do t[i] = row end
return t
