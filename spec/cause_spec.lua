local cause = require 'lib.cause'

it('the cause of a proposal is the rule of its file, whatever the reason says, or the decision of a pass', function()
  assert.same({ 'rule eu/west', true }, { cause('rule x prefers it', 'rules/eu/west.lua') })
  assert.same({ 'rules a, b', true }, { cause('', 'rules/a.lua, rules/b.lua') })
  assert.same({ 'my rule of thumb says #', false }, { cause('my rule of thumb says 7; so', 'passes/mine.lua') })
end)

it('a replay counts the changes of a rule by its name, and those of a pass by their reason', function()
  local changes = {
    { ms = 0, kind = 'split', file = 'rules/eu.lua', reason = 'too large' },
    { ms = 0, kind = 'split', file = 'passes/mine.lua', reason = 'region 7 is odd' },
  }
  local played = require('lib.replay.measure').total({ changes = changes, periods = {} }, 1)
  assert.same({ ['rule eu'] = 1, ['region # is odd'] = 1 }, played.causes)
end)

describe('the cause of a proposal without a file', function()
  it('is the rules that its reason names', function()
    assert.same({ 'rule eu-2', true }, { cause 'store 3 is forbidden by rule eu-2 (may_hold)' })
    assert.same({ 'rules a, b', true }, { cause 'rules a, b prefer store 1 to store 2' })
  end)

  it('is otherwise the same for reasons that differ in numbers or remarks', function()
    assert.same({ 'store # leads #, store # #', false }, { cause 'store 1 leads 7.5, store 12 3.0; rule eu allows it' })
  end)
end)

it('takes no word after "a rule" for a name', function()
  local boundary = 'the scope of a rule begins or ends there'
  assert.same({ boundary, false }, { cause(boundary) })
end)
