-- What a policy prints, and the file and line of its errors, in a running cluster. tests/policy/debugging.sh has checks and previews.
local made_up = require 'spec.sim.made_up_capture'
local sim = require 'flotilla.sim'

local ASKED = "return { may_hold = function(store)\n print('asked about', store.id) return true end }"

describe('print', function()
  local stderr, written
  before_each(function()
    stderr, written = io.stderr, {}
    rawset(io, 'stderr', { write = function(_, line) table.insert(written, line) end })
  end)
  after_each(function() rawset(io, 'stderr', stderr) end)

  it('in a hook goes to standard error, and to c:printed()', function()
    local c = sim.cluster { rules = { mine = ASKED } }
    c:run(10)
    assert.matches('at %d+ s: rules/mine.lua:2: asked about 3', table.concat(written, '\n'))
    assert.matches('rules/mine.lua:2: asked about 3', table.concat(c:printed(), '\n'))
    assert.not_matches('asked about 4', table.concat(written, '\n')) -- a made-up store of the dry run
    assert.same({}, c:printed())
    c:close()
  end)

  it('in every plan is shown once, but c:printed() has the repeats', function()
    local path = os.tmpname()
    local file = assert(io.open(path, 'w'))
    file:write(made_up { stores = 3, regions = 2 })
    file:close()
    local c = sim.cluster { capture = path }
    os.remove(path)
    c:script('passes/mine.lua', "return { after = 'splits', run = function(round) print { regions = round.view.region_count } end }")
    c:run(60)
    assert.equal(1, #written)
    assert.matches('passes/mine.lua:1: { regions = 2', written[1])
    assert.is_true(#c:printed() > 5)
    c:close()
  end)

  it('is shown if the policy is refused', function()
    local rules = { mine = "print 'so far'\nerror 'no further'" }
    assert.error_matches(function() sim.cluster { rules = rules } end, 'rules/mine.lua:2: no further')
    assert.matches('rules/mine.lua:1: so far', written[1])
  end)
end)

describe('a failed plan names the line of the pass', function()
  -- The dry run has more than three stores, so the mistake shows only in the cluster.
  local function error_of(statement)
    local c = sim.cluster { stores = 3 }
    c:script('passes/mine.lua', ([[return { after = 'splits', run = function(round)
      if round.view.store_count > 3 then return end
      %s
    end }]]):format(statement))
    local text = c:wait(function()
      local last = c:decisions()[#c:decisions()]
      return last and not last.ok and last.error
    end)
    c:close()
    return text
  end

  it('for an error in a shipped module', function()
    assert.matches('^passes/mine.lua:3: attempt to index .* %(in lib/answer.lua:%d+%)\n  3 | ', error_of 'round:must_wait(nil)')
  end)

  it('for an endless loop', function()
    assert.matches('^passes/mine.lua:3: the budget of %d+ instructions is used up', error_of 'while true do round:is_full() end')
  end)
end)
