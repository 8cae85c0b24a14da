-- Bytes as hexadecimal text.

local hex = {}

---@param bytes string
---@return string
function hex.encode(bytes) return (bytes:gsub('.', function(byte) return ('%02x'):format(byte:byte()) end)) end

---@param text string
---@return string
function hex.decode(text) return (text:gsub('%x%x', function(pair) return string.char(tonumber(pair, 16)) end)) end

return hex
