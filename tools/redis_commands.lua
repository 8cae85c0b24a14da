-- Writes the table of Redis commands that the front end includes, from their declarations in lua/redis.
--
--   luajit tools/redis_commands.lua SOURCE_DIR OUTPUT
--
-- Each line is REDIS_COMMAND(name, arity, place of the first key or 0, whether a call of it may write, whether it
-- may share a call with the commands of other connections), in the order of the names.
local root, output = assert(arg[1]), assert(arg[2])
package.path = root .. '/lua/?.lua'
-- Only a node has the modules that are written in C, and no declaration needs them.
table.insert(package.loaders, function() return function() return {} end end)
require 'redis.catalog'

local lines = {}
for _, command in ipairs(require('redis.commands').list) do
  if command.name:sub(1, 1) ~= '.' then
    local first_key = command.keys[1] or command.keys.count and command.keys.count + 1 or 0
    local may_write = not command.is.readonly or command.has_cursor == true
    local keys, is = command.keys, command.is
    local has_one_key = keys[1] == 1 and keys[2] == 1 and not keys.count and not keys.find
    local may_share = has_one_key and not is.blocking and (is.write or is.fast) or false
    lines[#lines + 1] = ('REDIS_COMMAND("%s", %d, %d, %s, %s)\n'):format(command.name, command.arity, first_key, may_write, may_share)
  end
end
table.sort(lines)
local file = assert(io.open(output, 'w'))
assert(file:write(table.concat(lines)))
assert(file:close())
