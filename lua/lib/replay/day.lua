-- flotilla: lib/replay/day.lua
--
-- The recorded hours in a capture (docs/reference/policy-preview.md), and the cluster as it was at their start. A day
-- has many megabytes, so a line is decoded only when it is played.

local curve = require 'lib.replay.curve'
local moment = require 'lib.replay.moment'

---@alias kv.Line { number: integer, text: string, type: string?, at_ms: number, layout: kv.Line? }  layout: the last one

---@class kv.Day
---@field today string      the capture without the recorded hours
---@field lines kv.Line[]   of `today`
---@field loads kv.Line[]   since the last gap, the oldest first
---@field regions integer   today
---@field has_gap boolean
---@field call kv.ReplayCall
---@field stores table<number, table>  today's lines, by id
---@field sizes? { layout: kv.Line?, curve: kv.Curve }  of the layout that was used last
local day = {}
day.__index = day

local COPY_BYTES_PER_S = 64 * 2 ^ 20 -- the default of region.copy_bytes_per_s
local GAP_MS = 600000 -- if two records are further apart, time is missing

-- The fields that a replay reads. `[1]` stands for all items of a list, `any` for all of a map.
local RANGE = { start_key = 'string', middle_key = 'string', samples = { 'string' }, request_zones = { any = 'number' } }
for _, names in ipairs { moment.SIZES, moment.RATES } do
  for _, name in ipairs(names) do RANGE[name] = 'number' end
end
local REGION = { start_key = 'string', middle_key = 'string', bytes = 'number', voters = { 'number' }, learners = { 'number' },
  id = 'number', leader = 'number', keys = 'number', age_ms = 'number', from = 'number', to = 'number' }
local STORE = { id = 'number', state = 'string', last_heartbeat_ms = 'number', cpu = 'number', sync_ms = 'number' }
local SHAPES = {
  layout = { regions = { REGION } },
  load = { ranges = { RANGE }, stores = { STORE }, moves = 'number', transfers = 'number', splits = 'number', merges = 'number' },
}

-- ---- Reading ------------------------------------------------------------------------------------------------------

---@param capture string
---@return kv.Day
function day.read(capture)
  local self, texts, layout = setmetatable({ lines = {}, loads = {}, regions = 0, has_gap = false }, day), {}, nil
  local at = 1
  while at <= #capture do
    local ends = capture:find('\n', at, true) or #capture + 1
    local text = capture:sub(at, ends - 1)
    local line = { number = #texts + 1, text = text, type = text:match '^{"type":"(%a+)"' or text:match '.*"type"%s*:%s*"(%a+)"' }
    line.at_ms = SHAPES[line.type] and tonumber(text:match '"at_ms"%s*:%s*([%d.e+]+)' or '')
    local last = self.loads[#self.loads]
    if line.at_ms and last and (line.at_ms <= last.at_ms or line.at_ms > last.at_ms + GAP_MS) then
      self.loads, self.has_gap, layout = {}, true, nil
    end
    if not line.at_ms then
      table.insert(self.lines, line)
    elseif line.type == 'layout' then
      layout = line
    else
      self.loads[#self.loads + 1], line.layout = line, layout
    end
    self.regions = self.regions + (line.type == 'region' and 1 or 0)
    texts[line.number], at = line.at_ms and '' or text, ends + 1 -- the other lines keep their numbers
  end
  self.today = table.concat(texts, '\n')
  return self
end

---@return number
function day:length_ms() return self.loads[1] and self.loads[#self.loads].at_ms - self.loads[1].at_ms or 0 end

--- Keeps about the last `ms`, so that they begin with a layout if there is any. Returns how long they are.
---@param ms number
---@return number ms
function day:keep_last(ms)
  local loads, kept = self.loads, {}
  if not loads[2] then return 0 end
  local ends, has_layouts = loads[#loads].at_ms, loads[#loads - 1].layout ~= nil
  for i, line in ipairs(loads) do
    local may_begin = not has_layouts or line.layout and line.layout.at_ms == line.at_ms
    if may_begin and (not kept[1] or i < #loads and line.at_ms <= ends - ms) then
      kept = { line }
    elseif kept[1] then
      kept[#kept + 1] = line
    end
  end
  self.loads = kept
  return self:length_ms()
end

--- Returns the name of a field that does not have its shape.
---@param value any
---@param shape string|table
---@param name string
---@return string?
local function find_wrong(value, shape, name)
  if type(shape) == 'string' then return (type(value) ~= shape or shape == 'number' and value < 0) and name or nil end
  if type(value) ~= 'table' then return name end
  for key, item in (shape[1] and ipairs or pairs)(value) do
    local own = shape[1] or shape.any or shape[key]
    local wrong = own and find_wrong(item, own, (shape[1] or shape.any) and name or tostring(key))
    if wrong then return wrong end
  end
end

---@param ranges? table[]
---@return boolean
local function cover_all_keys(ranges)
  if not ranges or not ranges[1] then return false end
  ranges[1].start_key = ''
  for i = 2, #ranges do
    if (ranges[i].start_key or '') <= ranges[i - 1].start_key then return false end
  end
  return ranges[#ranges].start_key < curve.END
end

---@param stores? table[]
---@return boolean
local function have_ids(stores)
  for _, store in ipairs(stores or {}) do
    if not store.id then return false end
  end
  return stores ~= nil
end

--- Returns the fields of a line. Raises an error if it is not valid.
---@param line kv.Line
---@return table
function day:decode(line)
  local fields = self.call('replay.decode', { text = line.text, number = line.number })
  if not SHAPES[line.type] then return fields end
  local list = line.type == 'load' and 'ranges' or 'regions'
  local wrong = find_wrong(fields, SHAPES[line.type], 'type') or not cover_all_keys(fields[list]) and list
    or line.type == 'load' and not have_ids(fields.stores) and 'stores'
  if wrong then error(('the capture is damaged: line %d: "%s" is missing or not valid'):format(line.number, wrong), 0) end
  return fields
end

---@param type string
---@return table[]  the fields of today's lines of this type
function day:decode_all(type)
  local list = {}
  for _, line in ipairs(self.lines) do list[#list + 1] = line.type == type and self:decode(line) or nil end
  return list
end

--- Returns the regions of a layout. A large cluster records none, and has today's instead.
---@param layout? kv.Line
---@return table[]
function day:regions_of(layout)
  local regions = layout and self:decode(layout).regions or self:decode_all 'region'
  regions[1].start_key = ''
  return regions
end

---@param i integer
---@param before? kv.Moment
---@return kv.Moment?  nil: the hours are over
function day:moment(i, before)
  local line = self.loads[i]
  if not line then return nil end
  if not self.sizes or self.sizes.layout ~= line.layout then
    self.sizes = { layout = line.layout, curve = moment.sizes_of(self:regions_of(line.layout), curve.END) }
  end
  return moment.new(self:decode(line), self.sizes.curve, before)
end

-- ---- The start ----------------------------------------------------------------------------------------------------

--- Returns the bytes of each store that the regions name.
---@param regions table[]
---@return table<number, number>
local function bytes_by_store(regions)
  local bytes = {}
  local function add(ids, amount)
    for _, id in pairs(ids or {}) do bytes[id] = (bytes[id] or 0) + (amount or 0) end
  end
  for _, region in ipairs(regions) do
    add(region.voters, region.bytes)
    add(region.learners, region.bytes)
    add({ from = region.from, to = region.to }, 0)
  end
  return bytes
end

--- Returns the line of a store that is up and holds so many bytes. All else is as it is today.
---@param id number
---@param bytes number
---@return table
function day:store(id, bytes)
  local today = self.stores[id] or { room = 0 }
  local line = { type = 'store', id = id, capacity_bytes = today.capacity_bytes, available_bytes = math.max(0, today.room - bytes) }
  for _, name in ipairs { 'labels', 'flags', 'round_trips_ms' } do line[name] = next(today[name] or {}) and today[name] end
  line.without_leases = today.without_leases
  return line
end

--- Returns the options that open a replay at the start of the hours. The player adds the stores without replicas.
---@param call kv.ReplayCall  of a replay that has accepted `today`; later that of the player
---@return { capture: string, at_ms: number, copy_bytes_per_s: number }
function day:rewind(call)
  self.call, self.stores = call, {}
  local regions, texts, ids = self:regions_of(self.loads[1].layout), {}, {}
  local held, held_today = bytes_by_store(regions), bytes_by_store(self:decode_all 'region')
  local function add(fields) texts[#texts + 1] = call('replay.encode', fields) end
  for _, store in ipairs(self:decode_all 'store') do
    self.stores[store.id or 0], store.room = store, (store.available_bytes or 0) + (held_today[store.id] or 0)
  end
  for _, line in ipairs(self.lines) do
    if line.type == 'capture' or line.type == 'namespace' or line.type == 'file' then texts[#texts + 1] = line.text end
  end
  for id in pairs(held) do ids[#ids + 1] = id end
  table.sort(ids)
  for _, id in ipairs(ids) do add(self:store(id, held[id])) end
  for _, region in ipairs(regions) do
    region.type = 'region'
    add(region)
  end
  add { type = 'end', regions = #regions }
  return { capture = table.concat(texts, '\n'), at_ms = self.loads[1].at_ms, copy_bytes_per_s = COPY_BYTES_PER_S }
end

return day
