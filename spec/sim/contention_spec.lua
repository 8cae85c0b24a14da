-- Namespaces that keep delaying each other get regions of their own, if the nodes report them.
local sim = require 'flotilla.sim'

for separate_namespaces, count in pairs { [true] = 2, [false] = 1 } do
  it(('with separate_namespaces = %s, small and large writes end in %d regions'):format(separate_namespaces, count), function()
    local c = sim.cluster(separate_namespaces and {} or { separate_namespaces = false })
    c:namespace 'logs'
    c:namespace 'shop'
    c:load { namespace = 'shop', rate = 200, seconds = 30, background = true }
    c:load { namespace = 'logs', keys = 10, bytes = 100000, rate = 10, seconds = 30 }
    assert.equal(count, #c:admin 'region.list')
    c:close()
  end)
end
