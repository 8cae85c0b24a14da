local printed = require 'lib.printed'

describe('lib.printed', function()
  it('shows a line unless its print() also wrote it the last time', function()
    local output = printed.new()
    output:add('a.lua:3: one\na.lua:3: two\na.lua:3: one\n', 1)
    output:add('a.lua:9: other\n', 2)
    output:add('a.lua:3: one\na.lua:3: four\n', 3)
    output:add('a.lua:3: two\n', 4)
    assert.same({ 'at 1 s: a.lua:3: one', 'at 1 s: a.lua:3: two', 'at 2 s: a.lua:9: other', 'at 3 s: a.lua:3: four',
      'at 4 s: a.lua:3: two' }, output.lines)
  end)

  it('escapes control characters', function()
    local output = printed.new()
    output:add('a.lua:1: \27[2J\0\n', 0)
    assert.same({ 'at 0 s: a.lua:1: \\x1b[2J\\x00' }, output.lines)
  end)

  it('ends after 200 lines, and says so', function()
    local output = printed.new()
    for i = 1, 300 do output:add(('a.lua:1: %d\n'):format(i), i) end
    assert.same({ 'at 200 s: a.lua:1: 200', '(only the first 200 printed lines are shown)' }, { unpack(output.lines, 200) })
  end)
end)
