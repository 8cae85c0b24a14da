-- Commands and scripts whose replies are known, in any order. Scripts share a Lua state, so none may leave a trace there.
local model = require 'sim.redis.model'
local scene = require 'sim.redis.scene'

local anything, between, like, random = model.anything, model.between, scene.like, math.random
local ERR = { err = 'ERR' }

---@param at integer
---@param expected any
---@return fun(reply: any): boolean
local function item(at, expected)
  return function(reply) return type(reply) == 'table' and model.fits(expected, reply[at]) end
end

local COMMANDS = {
  { 'eChO x', 'x' }, { 'SELECT 0', 'OK' }, { 'SELECT 1', ERR }, { 'WAIT 9 0', between(0, 4) }, { 'AUTH a b c', ERR },
  { 'ACL WHOAMI', 'default' }, { 'LATENCY LATEST', {} }, { 'LATENCY HISTOGRAM', {} }, { 'CLIENT TRACKING ON', ERR }, { 'BGSAVE', ERR },
  { 'SCRIPT KILL', { err = 'NOTBUSY' } }, { 'FUNCTION KILL', { err = 'NOTBUSY' } }, { 'FUNCTION DUMP', like 'not supported' },
  { 'FUNCTION HELP', item(1, like '^FUNCTION') }, { 'FUNCTION DELETE', like 'wrong number of arguments' },
  { 'XINFO HELP', item(1, like '^XINFO') }, { 'XGROUP CREATE absent g 0 WRONG', ERR },
  { 'CONFIG GET d[a-b]tabase? maxmemory', { 'databases', '1', 'maxmemory', '0' } }, { 'CONFIG SET maxmemory 1', like 'CONFIG SET failed' },
  { 'CONFIG RESETSTAT', 'OK' }, { 'CONFIG WRONG', like 'unknown subcommand' },
  { 'COMMAND COUNT', between(200, 300) }, { 'COMMAND LIST', item(1, 'acl') }, { 'COMMAND INFO get wrong', { item(2, 2), false } },
  { 'COMMAND GETKEYS MSET a 1 b 2', { 'a', 'b' } },
  { 'SENTINEL MASTERS', { item(2, 'mymaster') } }, { 'SENTINEL REPLICAS mymaster', {} }, { 'SENTINEL MASTER wrong', ERR },
}

local SCRIPTS = {
  { "return { redis.call('PING'), redis.call('SELECT', 0), redis.status_reply 'FINE' }", { 'PONG', 'OK', 'FINE' } },
  { "return redis.error_reply 'MINE is this'", { err = 'MINE' } },
  { "return select(2, pcall(redis.call, 'GET'))", like '^ERR' },
  { "return redis.sha1hex 'abc'", 'a9993e364706816aba3e25717850c26c9cd0d89d' },
  { "redis.setresp(3) return type(redis.call('HGETALL', KEYS[1]).map)", 'table' },
  { "return type(redis.call('HGETALL', KEYS[1]).map)", 'nil' },
  { "redis.set_repl(redis.REPL_ALL) return { redis.replicate_commands(), redis.acl_check_cmd('GET', 'a') }", { 1, 1 } },
  { "redis.log(9, 'x')", like 'Invalid debug level' },
  { 'leak = 1', like 'readonly table' }, { "rawset(math, 'pi', 3)", like 'readonly table' }, { 'return leak', like 'nonexistent global' },
  { 'local t = { 5, 6 } table.insert(t, 1, 4) return { table.remove(t), table.getn(t), table.maxn { [9] = 1 }, t }',
    { 6, 2, 9, { 4, 5 } } },
  { 'return table.foreach({ a = 1, b = 2 }, function(name, n) return n == 2 and name or nil end)', 'b' },
  { 'math.randomseed(7) local n = math.random(1e6) math.randomseed(7) return n - math.random(1e6)', 0 },
  { "local function count(...) return arg.n end --[[ ' ]] return count(1, nil) + loadstring 'return 3'()", 5 },
  { [[return cjson.encode(cjson.decode '{"a":[1.2345,null,"\\n"]}')]], '{"a":[1.2345,null,"\\n"]}' },
  { 'cjson.encode_number_precision(2) return cjson.encode(1.2345)', '1.2' },
  { 'cjson.encode_sparse_array(true) return cjson.encode { [99] = 1 }', '{"99":1}' },
  { 'return cjson.encode { [99] = 1 }', like 'excessively sparse' },
  { "return { cmsgpack.pack { 1, 'a' }, cmsgpack.unpack_one '\\7\\8' }", { '\146\1\161a', 1, 7 } },
  { "return cmsgpack.unpack_one('a', 5)", ERR },
  { "return { struct.pack('>hf', -2, 1.5), struct.size '>hf' }", { '\255\254\63\192\0\0', 6 } },
  { "return { struct.unpack('<i3d', struct.pack('<i3d', -70000, 12)) }", { -70000, 12, 12 } },
  { "return struct.pack '?'", ERR },
}

--- Places on one meridian, where a degree has 111.226 km. The block leaves no key.
---@param line sim.Line
---@param key string
local function measure(line, key)
  local east, north, degrees = random(1, 44), random(1, 30), random(2, 9)
  local function about(x) return between(x - 0.01, x + 0.01) end
  local distance, far = about(111.2263 * degrees), { about(east), about(north + degrees) }
  local reply = line:ask({ 'MULTI' },
    { 'GEOADD', key, east, north, 'here', east, north + 1, 'near', east, north + degrees, 'far', east, north + 10, 'outside' },
    { 'GEOPOS', key, 'far', 'absent' }, { 'GEODIST', key, 'here', 'far', 'km' }, { 'GEOHASH', key, 'here' },
    { 'GEOSEARCH', key, 'FROMMEMBER', 'here', 'BYRADIUS', 1100, 'km', 'DESC', 'COUNT', 2, 'WITHDIST', 'WITHCOORD' },
    { 'DEL', key }, { 'EXEC' })
  scene.same('a block of geo commands', reply,
    { 4, { far, false }, distance, { like '^s%w+0$' }, { { 'far', distance, far }, { 'near', about(111.2263), anything } }, 1 })
end

--- A Sentinel lists each other node at most once. Without faults, one that has served for some seconds names a master,
--- which names itself and serves too.
---@param s sim.Scene
---@param line sim.Line
local function find_master(s, line)
  local question = { 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster' }
  local listed = { ['10.0.0.' .. line.node] = true }
  for _, other in ipairs(line:ask { 'SENTINEL', 'SENTINELS', 'mymaster' }) do
    scene.check(not listed[other[4]], 'node %s lists itself, or %s twice', line.node, other[4])
    listed[other[4]] = true
  end
  if s.is_calm then line:sleep(5000) end
  local address = line:ask(question) or s:give_up 'a Sentinel names no master'
  scene.same(question, address, { like '^10%.0%.0%.%d+$', '6379' })
  local master = s:connect(tonumber(address[1]:match '%d+$'))
  if not model.fits(address, master:ask(question)) then s:give_up 'a master does not name itself' end
  if master:ask { 'ROLE' }[1] ~= 'master' then s:give_up 'a master has another role' end
end

---@param s sim.Scene
return function(s)
  local line, cases = s:connect(), {}
  for i = 1, 24 do
    local script = random(2) == 1 and scene.any(SCRIPTS)
    cases[i] = script and { { 'EVAL', script[1], 1, scene.home() }, script[2] } or scene.any(COMMANDS)
  end
  line:expect_all(cases)
  measure(line, scene.home() .. s.name)
  find_master(s, line)
end
