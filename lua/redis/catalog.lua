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
local native = require 'redis.native'
local resp = require 'redis.resp'

-- A node of release 0.4 takes these writes for reads, so they could take effect twice.
for name in ('setbit bitop bitfield pfadd pfmerge geoadd georadius georadiusbymember geosearchstore'):gmatch '%S+' do
  local run = by_name[name].run
  by_name[name].run = function(call, args)
    if native.may_repeat() then resp.fail(('ERR %s is not supported on a node of release 0.4: upgrade it'):format(name:upper())) end
    return run(call, args)
  end
end

return by_name
