local sim = require 'flotilla.sim'

local function store(area, zone) return { zone = zone, labels = { area = area } } end

describe('the rule eu', function()
  it('keeps eu/ in Europe, and its leaders in Frankfurt', function()
    local c = sim.cluster {
      policies = '.',
      stores = { store('us', 'nyc'), store('eu', 'ams'), store('eu', 'par'), store('eu', 'fra'), store('eu', 'lon') },
    }
    c:load { prefix = 'eu/', keys = 100 }
    c:settle()

    c:assert_rules_hold()
    assert.same({ 'eu' }, c:holders('eu/', 'area'))
    assert.same({ 'fra' }, c:leaders('eu/', 'zone'))
    assert.equal('zone', c:survives()) -- all keys, and region 1: a rule whose scope was forgotten fails here
    c:assert_at_rest()
    c:close()
  end)
end)
