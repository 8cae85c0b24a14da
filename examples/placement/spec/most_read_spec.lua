local world = require 'spec.world'

it('leads the region with most of the reads on the fast store', function()
  local c = world('fra ams par', 'most_read')
  c:split 'blog/'
  c:settle()
  local fast = c:leaders('blog/')[1] % 3 + 1
  c:admin('store.set', { id = fast, flags = { fast = true } })
  c:load { prefix = 'blog/', keys = 10, rate = 5, seconds = 120, reads = 1 }
  assert.same({ fast }, c:leaders 'blog/')
  c:close()
end)
