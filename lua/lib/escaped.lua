-- flotilla: lib/escaped.lua

-- Returns the text with \xNN in place of some bytes.
---@param text string
---@param class string  a pattern for one such byte
---@return string
return function(text, class) return (text:gsub(class, function(char) return ('\\x%02x'):format(char:byte()) end)) end
