-- Returns the text of the capture of a balanced cluster in the zones a, b and c. Region n begins at the key 'user' and
-- n in six digits. Each has 48 MiB, and every `busy_each`-th has load and samples.
--
--   made_up { stores = 6, regions = 100, busy_each = 10 }

local function key(n, rest) return ('"\\u0000\\u0000\\u0000\\u0001user%06d%s"'):format(n, rest or '') end

local function load_of(n)
  local samples = {}
  for i = 1, 32 do samples[i] = key(n, ('/%02d'):format(3 * i)) end
  return (',"reads_per_s":%d,"writes_per_s":2,"samples":[%s]'):format(5 + n % 7, table.concat(samples, ','))
end

return function(size)
  local lines = { '{"type":"capture","version":1}', '{"type":"namespace","id":1,"name":"default","mode":"strong"}' }
  local function add(format, ...) lines[#lines + 1] = format:format(...) end
  for id = 1, size.stores do
    add('{"type":"store","id":%d,"labels":{"zone":"%s","host":"h%d"},"capacity_bytes":4e12,"available_bytes":3e12}',
      id, string.char(97 + (id - 1) % 3), id)
  end
  local in_zone = size.stores / 3
  for n = 1, size.regions do
    local voters = {}
    for zone = 1, 3 do voters[zone] = zone + 3 * ((n + (zone - 1) * math.floor(n / in_zone)) % in_zone) end
    add('{"type":"region","id":%d,"start_key":%s,"leader":%d,"voters":[%s],"bytes":%d,"keys":1e5,"middle_key":%s,"age_ms":1e8%s}',
      n, key(n), voters[math.floor(n / in_zone) % 3 + 1], table.concat(voters, ','), 48 * 2 ^ 20, key(n, '/50'),
      size.busy_each and n % size.busy_each == 0 and load_of(n) or '')
  end
  add('{"type":"end","regions":%d}\n', size.regions)
  return table.concat(lines, '\n')
end
