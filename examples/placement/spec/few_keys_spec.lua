local world = require 'spec.world'

it('splits the tags by their number, and does not merge them again', function()
  local c = world('fra ams par', 'few_keys', { params = { merge = { cooldown_ms = 0 } } })
  for _, prefix in ipairs { 'tag/', 'user/' } do c:load { prefix = prefix, keys = 700, bytes = 1, seconds = 1 } end
  c:settle()
  assert.same({ 2, 1 }, { #c:regions 'tag/', #c:regions 'user/' })
  assert.matches('over max_keys 500 of rule few_keys', table.remove(c:proposals { kind = 'split' }).reason)
  c:close()
end)
