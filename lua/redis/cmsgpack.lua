-- flotilla: redis/cmsgpack.lua
-- The `cmsgpack` of scripts: MessagePack, with all numbers as doubles. The keys of a map are sorted.
local native = require 'redis.native'

local cmsgpack = { pack = native.pack_msgpack }

local function raise(message) error(native.place() .. message, 0) end

--- Returns the offset of the rest (-1: there is none), and up to `limit` values.
function cmsgpack.unpack_limit(text, limit, offset)
  if type(text) ~= 'string' then raise("bad argument #1 to 'unpack' (string expected, got " .. type(text) .. ')') end
  offset = offset or 0
  if offset < 0 or limit < 0 then raise(('Invalid request to unpack with offset of %d and limit of %d.'):format(offset, limit)) end
  if offset > #text then raise(('Start offset %d greater than input length %d.'):format(offset, #text)) end
  return native.unpack_msgpack(text, limit, offset)
end

function cmsgpack.unpack_one(text, offset) return cmsgpack.unpack_limit(text, 1, offset) end

function cmsgpack.unpack(text) return select(2, cmsgpack.unpack_limit(text, math.huge)) end

return cmsgpack
