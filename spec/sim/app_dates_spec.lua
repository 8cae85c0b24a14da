-- The modules flotilla.dates and flotilla.hash of apps.
local sim = require 'flotilla.sim'

local app = sim.app { ['procedures/use.lua'] = "return function(_, name, f, ...) return { require('flotilla.' .. name)[f](...) } end" }
local function use(...) return unpack(app:call('use', ...), 1, 2) end
local function dates(...) return (use('dates', ...)) end
local function hash(...) return (use('hash', ...)) end

describe('dates', function()
  before_each(function() math.randomseed(1) end)

  it('agree with those of the C library', function()
    local times = { 0, -1, 951782400000, 4107542399999, -62167219200000 + 86400000, 253402300799999 - 86400000 }
    for i = 1, 2000 do times[#times + 1] = math.floor((math.random() - 0.2) * (i % 2 == 0 and 2.9e14 or 5e12)) end
    for _, time in ipairs(times) do
      local offset = math.random(3) == 1 and math.random(-1439, 1439) or 0
      local wanted = os.date('!*t', math.floor(time / 1000) + 60 * offset)
      local date = dates('fields', time, offset)
      assert.same({ year = wanted.year, month = wanted.month, day = wanted.day, hour = wanted.hour, minute = wanted.min,
        second = wanted.sec, ms = time % 1000, weekday = (wanted.wday + 5) % 7 + 1 }, date)
      assert.same({ time, time }, { dates('time', date, offset), dates('parse', dates('format', time, offset)) })
    end
  end)

  it('are read, rounded and added to', function()
    local function text(...) return dates('format', dates(...)) end
    local time = dates('parse', '2024-01-31T23:30:15.2509-01:30')
    assert.equal('2024-02-01T01:00:15.250Z', dates('format', time))
    assert.equal('2024-01-31T23:30:15.250-01:30', dates('format', time, -90))
    assert.equal('2026-02-28T23:00:00.000Z', text('parse', '2026-03-01', 60))
    assert.equal('2026-03-01T09:30:00.000Z', text('parse', '2026-03-01 09:30'))
    assert.equal('2024-01-29T00:00:00.000Z', text('start_of', time, 'week'))
    assert.equal('2024-01-31T01:30:00.000Z', text('start_of', time, 'day', -90))
    assert.equal('2024-01-01T01:30:00.000Z', text('start_of', time, 'month', -90))
    assert.equal('2024-01-01T00:00:00.000Z', text('start_of', time, 'year'))
    assert.equal('2024-03-01T01:00:15.250Z', text('add', time, 1, 'month', -90))
    assert.equal('2022-12-01T01:00:15.250Z', text('add', time, -14, 'month'))
    assert.equal('2024-02-15T01:00:15.250Z', text('add', time, 2, 'week'))
  end)

  it('say what is wrong', function()
    assert.matches('the day must be a whole number from 1 to 28, not 29', select(2, use('dates', 'parse', '2100-02-29')))
    assert.error_matches(function() dates('format', '2026') end, 'use.lua:1: .*a time must be a whole number')
    assert.error_matches(function() dates('time', { year = 2026, min = 5 }) end, 'a date has no min')
    assert.error_matches(function() dates('add', 0, 1, 'days') end, 'not days')
  end)

  it('read any text without an error, and keep what they accept', function()
    local accepted = 0
    for _ = 1, 3000 do
      local text = '2024-02-29T23:59:59.999+01:00'
      for _ = 1, math.random(3) do
        local at, char = math.random(#text + 1), math.random(20)
        text = text:sub(1, at - 1) .. ('0123456789-+:.TZ \0%'):sub(char, char) .. text:sub(at + math.random(0, 1) ^ math.random(0, 3))
      end
      local time, why = use('dates', 'parse', text)
      assert.equal('string', type(time and '' or why))
      local sign, hours, minutes = text:match '([+-])(%d%d):(%d%d)$'
      if time and sign then
        accepted = accepted + 1
        assert.equal(text:sub(1, 16):gsub(' ', 'T'), dates('format', time, tonumber(sign .. (hours * 60 + minutes))):sub(1, 16))
      end
    end
    assert.is_true(accepted > 100)
  end)
end)

describe('hashes', function()
  it('have the values of their standards', function()
    assert.equal('ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad', hash('sha256', 'abc'))
    assert.equal('bddd813c634239723171ef3fee98579b94964e3bb1cb3e427262c8c068d52319', hash('blake2b', 'abc'))
    assert.equal('a9993e364706816aba3e25717850c26c9cd0d89d', hash('sha1', 'abc'))
    assert.equal('5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843',
      hash('hmac_sha256', 'Jefe', 'what do ya want for nothing?'))
    assert.equal(0xE3069283, hash('crc32c', '123456789'))
    assert.equal(0xbddd813c6342 % 1000 + 1, hash('bucket', 'abc', 1000))
  end)

  it('take only strings, and count for the budget', function()
    assert.error_matches(function() hash('sha256', 5) end, 'a hash is of a string, not of number')
    assert.error_matches(function() hash('bucket', 'a', 0) end, 'from 1')
    local looping = sim.app { ['procedures/p.lua'] =
      "return function() local text = ('x'):rep(900):rep(1000) for _ = 1, 3 do require('flotilla.hash').sha256(text) end end" }
    assert.error_matches(function() looping:call 'p' end, 'CALL_OVER_BUDGET')
  end)
end)
