-- Verbs that remove data, and free its disk space.

local store = { name = 'id', type = 'u64', required = true, doc = 'the store' }

--- Returns a `run` that sends the request `name` to a store.
---@param name string
---@return fun(arguments: table, host: kv.Host): any
local function ask_store(name)
  return function(arguments, host)
    for _, s in ipairs(host.call('store.list', {})) do
      if s.id == arguments.id then
        if s.state == 'up' or s.state == 'draining' then return host.call(name, arguments) end
        error(('store %s cannot be compacted: its state is "%s"'):format(tostring(s.id), s.state), 0)
      end
    end
    error(('there is no store %s: see store.list'):format(tostring(arguments.id)), 0)
  end
end

---@type kv.Verb[]
return {
  {
    name = 'namespace.drop', role = 'admin', doc = 'Deletes a namespace with all its keys, without asking.',
    example = 'namespace.drop name=orders',
    args = {
      { name = 'name', type = 'string', required = true, doc = 'the namespace' },
      { name = 'id', type = 'u64', doc = 'only if it has this id; then the verb may be repeated' },
    },
    run = function(arguments, host) return host.call('namespace.drop', arguments) end,
  },
  {
    name = 'store.compact', role = 'operator', doc = 'Begins to free the space of all deleted and replaced rows of a store.',
    example = 'store.compact id=3', args = { store }, run = ask_store 'store.compact',
  },
  {
    name = 'store.compaction', role = 'operator', doc = "The size of a store's database, and whether store.compact has ended.",
    example = 'store.compaction id=3', args = { store }, run = ask_store 'store.compaction',
  },
}
