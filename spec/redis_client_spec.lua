-- The parser of replies in cli/lua/import/redis_client.lua.
describe('the client of `flotilla redis import`', function()
  --- Returns the first reply in `text`, which arrives in pieces of `size` bytes; else nil and why there is none.
  local function parse(text, size)
    local at = 1
    local cli = { fail = function() error('refused', 0) end }
    function cli.primitive(name)
      if name ~= 'exchange' then return end
      if at > #text then error('ended', 0) end
      at = at + size
      return text:sub(at - size, at - 1)
    end
    local chunk = assert(loadfile 'cli/lua/import/redis_client.lua')
    local client = setfenv(chunk, setmetatable({ require = function() return cli end }, { __index = _G }))().open('a:1', {})
    local ok, result = pcall(client.receive, client)
    if ok then return result end
    return nil, result
  end

  local TEXT = '*6\r\n+OK\r\n:9223372036854775807\r\n$4\r\n\r\n\0a\r\n$-1\r\n*2\r\n$0\r\n\r\n*0\r\n-ERR no\r\n'

  it('reads a reply however it is cut', function()
    for size = 1, #TEXT do
      assert.same({ 'OK', '9223372036854775807', '\r\n\0a', false, { '', {} }, { error = 'ERR no' } }, parse(TEXT, size))
      assert.same({ nil, 'ended' }, { parse(TEXT:sub(1, size - 1), 3) })
    end
  end)

  it('reads strings of every short length in a list, and checks their ends', function()
    for length = 0, 101 do
      local text = ('7'):rep(length)
      assert.same({ text, 'OK' }, parse(('*2\r\n$%d\r\n%s\r\n+OK\r\n'):format(length, text), 1000))
      assert.same({ nil, 'refused' }, { parse(('*2\r\n$%d\r\n%s7\r\n+OK\r\n'):format(length, text), 1000) })
    end
  end)

  it('refuses other protocols, and what exceeds its limits', function()
    for _, text in ipairs { 'HTTP/1.1 400', '$-2\r\n', '$1e3\r\n', '$1\r\nab\r\n',
      '$536870913\r\n', ('*1\r\n'):rep(9), '+' .. ('x'):rep(70000) } do
      assert.same({ nil, 'refused' }, { parse(text, 1000) })
    end
  end)
end)
