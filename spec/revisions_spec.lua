local diff = require 'lib.diff'
local revisions = require 'lib.revisions'

local function lines(letters) return (letters:gsub('.', '%0\n')) end

describe('a diff', function()
  it('has three lines of context, and a hunk for each distant change', function()
    assert.equal('@@ -1,4 +1,4 @@\n-a\n+A\n b\n c\n d\n@@ -8,4 +8,5 @@\n h\n i\n j\n+X\n k\n',
      diff(lines 'abcdefghijk', lines 'AbcdefghijXk'))
    assert.equal('@@ -1,3 +1,3 @@\n a\n-b\n+X\n c\n', diff(lines 'abc', lines 'aXc'))
    assert.equal('', diff(lines 'abc', lines 'abc'))
  end)

  it('shows a new file, and a missing line end', function()
    assert.equal('@@ -0,0 +1,1 @@\n+a\n\\ No newline at end of file\n', diff('', 'a'))
  end)
end)

describe('revisions', function()
  it('differ in parameters that are false, lists or maps', function()
    local found = revisions.compare({ params = { ['a.on'] = false, ['a.same'] = { 1 } } },
      { params = { ['a.same'] = { 1 }, ['a.map'] = { x = { 'y' } } } })
    assert.same({ 'a.map: not set -> {"x":["y"]}\n', 'a.on: false -> not set\n' }, { found[1].text, found[2].text, found[3] })
  end)

  it('say what was set, also if the one before is no longer kept', function()
    local function change(r)
      r.at_ms, r.who, r.action = 0, '', 'set'
      return revisions.rows({ r })[1].change
    end
    assert.equal('a.on = false', change { sets = 'a.on', value = false })
    assert.equal('a.long = ...', change { sets = 'a.long' })
    assert.equal('unset a.on', change { unsets = 'a.on' })
  end)

  it('take the rules of another one, with the files that these require and their parameters', function()
    local function files(texts)
      local list = {}
      for name, text in pairs(texts) do list[#list + 1] = { name = name, text = text } end
      return list
    end
    local good = { files = files { ['split.lua'] = 'good', ['rules/old.lua'] = '' }, params = { ['split.n'] = 1, ['rules.old.n'] = 1 } }
    local rule = "return require 'lib.areas'"
    revisions.take_rules(good, { files = files { ['split.lua'] = 'bad', ['rules/eu.lua'] = rule, ['lib/areas.lua'] = 'eu' },
      params = { ['split.n'] = 2, ['rules.eu.n'] = 2 } })
    assert.same({ ['split.lua'] = 'good', ['rules/eu.lua'] = rule, ['lib/areas.lua'] = 'eu' }, revisions.texts(good))
    assert.same({ ['split.n'] = 1, ['rules.eu.n'] = 2 }, good.params)
  end)

  it('have their dates in UTC', function()
    for seconds = 1.7e9, 4.2e9, 86400 * 17 + 3661 do
      local row = revisions.rows({ { at_ms = seconds * 1000, who = '', action = 'push' } })[1]
      assert.equal(os.date('!%Y-%m-%d %H:%M', seconds), row.time)
    end
  end)
end)
