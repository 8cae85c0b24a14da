-- What must hold for each input of records.c.
local native, input = ...

local PART, CHANGE = '4444sS', '1s'
local COUNT, WEIGHT, ID, LOAD, FENCE, CHANGES = 1, 2, 3, 4, 5, 6

-- Returns the records of a text, or nil if the last one is cut short.
local function records_of(format, text)
  local list, at = {}, 1
  while at <= #text do
    local fields = { pcall(native.unpack, format, text, at) }
    if not table.remove(fields, 1) then return nil end
    local following = table.remove(fields)
    assert(native.pack(format, unpack(fields)) == text:sub(at, following - 1))
    list[#list + 1], at = fields, following
  end
  return list
end

local function add(part, field, more) part[field] = math.max(0, math.min(part[field] + more, 2 ^ 32 - 1)) end

local function apply(parts, weight, place)
  local part = parts[1]
  for _, other in ipairs(parts) do part = place >= other[FENCE] and other or part end
  if place < part[FENCE] then part[FENCE] = place end
  add(part, COUNT, weight > 0 and 1 or -1)
  if part[ID] == 0 then return add(part, WEIGHT, weight > 0 and weight or -1) end
  add(part, LOAD, math.max(weight, 1) + math.floor(#place / 16))
  part[CHANGES] = part[CHANGES] .. native.pack(CHANGE, weight, place)
end

local function check_node(node, text)
  local parts, changes = records_of(PART, node), records_of(CHANGE, text)
  local ok, result, fewest, heaviest, fullest = pcall(native.pass_on, node, text)
  assert(ok == (parts ~= nil and #parts > 0 and changes ~= nil))
  assert(pcall(native.find_part, node, text, #text) == ok and pcall(native.find_part, node, text, text) == ok)
  if not ok then return end
  for i = 2, #parts do
    if parts[i][FENCE] <= parts[i - 1][FENCE] then return assert(#records_of(PART, result) == #parts) end
  end
  for _, change in ipairs(changes) do apply(parts, unpack(change)) end
  local expected, count, weight, load = '', math.huge, 0, 0
  for _, part in ipairs(parts) do
    expected = expected .. native.pack(PART, unpack(part))
    count, weight, load = math.min(count, part[COUNT]), math.max(weight, part[WEIGHT]), math.max(load, part[LOAD])
  end
  assert(result == expected and fewest == count and heaviest == weight and fullest == load)
  local before = 0
  for i, part in ipairs(parts) do
    for _, target in ipairs { part[FENCE], part[COUNT] > 0 and before + part[COUNT] - 1 or nil } do
      local passed, rows, id, waiting, fence, following = native.find_part(node, text, target)
      assert(passed == before and rows == part[COUNT] and id == part[ID] and waiting == part[CHANGES])
      assert(fence == part[FENCE] and following == (parts[i + 1] or {})[FENCE])
    end
    before = before + part[COUNT]
  end
end

local function check_scores(a, b)
  if a ~= a or b ~= b then return end
  assert(native.unpack('d', native.pack('d', a)) == a)
  assert((a < b) == (native.pack('d', a) < native.pack('d', b)))
end

local size = input:byte() or 0
check_node(input:sub(2, size + 1), input:sub(size + 2))
records_of('2*', input)
if #input >= 16 then check_scores(native.unpack('dd', input)) end
