local world = require 'spec.world'

it('gives each app another leader after a rolling restart', function()
  local c, apps, leads = world('fra ams par', 'app_leaders'), { 'shop', 'books', 'mail' }, {}
  for _, app in ipairs(apps) do c:namespace(app, {}) end
  c:settle()
  for id = 1, 3 do
    c:stop(id)
    c:run(10)
    c:start(id)
    c:run(20)
  end
  c:settle()
  for _, app in ipairs(apps) do leads[c:leaders('', nil, app)[1]] = true end
  assert.same({ true, true, true }, leads)
  c:close()
end)
