-- flotilla: redis/catalog.lua
-- All commands, by name. Each of these files declares its own (commands.lua).
require 'redis.keys'
require 'redis.strings'
require 'redis.hashes'
require 'redis.script'

return require('redis.commands').by_name
