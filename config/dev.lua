-- A node on your own machine, started from the top of the source tree. Every option: config/node.lua.
return {
  data_dir = 'data/dev',
  address = '127.0.0.1:7700',
  http = { address = '127.0.0.1:7780', data_api = true },
  redis = { address = '127.0.0.1:7779' }, -- not 6379, where a Redis may run
  policy = { lua_dir = 'lua' }, -- edit the scripts while the node runs
}
