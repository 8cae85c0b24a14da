-- flotilla: redis/catalog.lua
-- All commands, by name. Each of these files declares its own (commands.lua).
require 'redis.keys'
require 'redis.keyspace'
require 'redis.expiry'
require 'redis.strings'
require 'redis.lcs'
require 'redis.bitmaps'
require 'redis.bitfield'
require 'redis.hyperloglog'
require 'redis.hashes'
require 'redis.hash_expiry'
require 'redis.lists'
require 'redis.sets'
require 'redis.zsets'
require 'redis.algebra'
require 'redis.geo'
require 'redis.streams'
require 'redis.consumers'
require 'redis.stream_admin'
require 'redis.sort'
require 'redis.script'
require 'redis.server'
require 'redis.unsupported'

local by_name = require('redis.commands').by_name

return by_name
