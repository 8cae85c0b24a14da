-- The LuaJIT client (docs/reference/lua-client.md). This file is at the root so that `luarocks make` finds it in a clone.
rockspec_format = '3.0'
package = 'flotilla'
version = 'scm-1'
source = { url = 'git+file:///usr/src/flotilla' } -- `luarocks new_version` makes a copy with another URL
description = {
  summary = 'Client of the distributed key-value store Flotilla, for LuaJIT; needs libflotilla',
  license = 'Apache-2.0',
}
supported_platforms = { 'linux' }
dependencies = { 'lua == 5.1' } -- Debian's LuaRocks does not list LuaJIT as a rock
build = {
  type = 'none', -- 'builtin' would also install the folder lua/, which has the server's scripts
  copy_directories = {},
  install = { lua = {
    flotilla = 'client/lua/flotilla.lua',
    flotilla_assertion = 'client/lua/flotilla_assertion.lua',
    ['flotilla.keys'] = 'lua/app/keys.lua',
    ['flotilla.assertions'] = 'client/lua/flotilla/assertions.lua',
    ['flotilla.lease'] = 'client/lua/flotilla/lease.lua',
    ['flotilla.msgpack'] = 'client/lua/flotilla/msgpack.lua',
    ['flotilla.procedure'] = 'client/lua/flotilla/procedure.lua',
    ['flotilla.snapshot'] = 'client/lua/flotilla/snapshot.lua',
    ['flotilla.txn'] = 'client/lua/flotilla/txn.lua',
    ['flotilla.wait'] = 'client/lua/flotilla/wait.lua',
    ['flotilla.watch'] = 'client/lua/flotilla/watch.lua',
  } },
}
