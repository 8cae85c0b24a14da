-- attempts: an endless loop in a coroutine. The limits must be enforced there too
-- expect: ERR_BUDGET
local c = coroutine.create(function() while true do end end)
coroutine.resume(c)
return "escaped"
