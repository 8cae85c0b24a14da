-- flotilla: redis/blocks.lua
-- A B-tree that counts rows, so that the way from a row to its number, and back, takes a few reads. The rows are not in
-- the tree: they are those of a sorted set, in the order of their places. counts.lua says which sets have one.
--
--   t        the root       [ '' 310 ]              [ k 290, not yet passed on: +m -q ]
--   t ID     nodes          [ '' 130 ][ d 180 ]     [ k 140 ][ p 150 ]
--   s PLACE  blocks of rows  a b c ..  d e f ..      k l m ..  p r s ..
--
-- 1. A node lists *parts*: other nodes, or blocks. A part has a *fence*, at which its places begin, and their count.
-- 2. A change waits beside a part until there are enough to pay for a write of its node. Whoever opens that node passes
--    them on, a reader only in memory. So an open node is exact, and a block is cut by just reading its rows.
-- 3. A block of any size gives right answers. So cutting can stop at any time, and a set without a tree is one block.
-- 4. A row *weighs* 1, and 1 more for each KiB. Blocks are cut by weight, so large members make short blocks.
-- 5. A part ends with its last row. Parts are never merged: the height follows the largest size that the set has had.
local native = require 'redis.native'
local rows = require 'redis.rows'

local byte, concat, sub = string.byte, table.concat, string.sub
local ceil, floor, max, min = math.ceil, math.floor, math.max, math.min
local pack_record, unpack_record = native.pack, native.unpack

local blocks = {}

local WEIGHT_BYTES, WEIGHT_MAX = 1024, 255
local UNKNOWN = 2 ^ 32 - 1 -- the weight of a block that nobody has read
local LOAD_BYTES, LOAD_MAX = 16, 32 -- see blocks.change()
local CHANGE = '1s' -- weight, place
local PART = '4444sS' -- in a node's row: count, weight, id, load, fence, changes. native.pass_on() knows both formats
local CHOICES = 8 -- of places for a fence; the shortest one wins

---@class redis.Part
---@field fence string no place of the part is below it, and all of earlier parts are
---@field count integer of its rows
---@field weight integer of a block: at least that of its rows. Of a node: that of its heaviest block
---@field id integer of a node; 0: it is a block
---@field changes? string that wait for its node
---@field load integer of them

---@class redis.Tree
---@field tx flotilla.Tx
---@field zset redis.Zset
---@field root string a node, as in its row
---@field changes string that wait for the root
---@field last_id integer
---@field width integer no fence that tells two parts apart is longer
---@field block_max integer the weight of a block, beyond which it is cut
---@field allowance number the weight that may still be read to cut blocks
---@field put fun(name: string, text: string) writes the row of a node

-- Changes -------------------------------------------------------------------------------------------------------------

---@param bytes integer of a member
---@return integer
function blocks.weight(bytes) return bytes < WEIGHT_BYTES and 1 or min(1 + floor(bytes / WEIGHT_BYTES), WEIGHT_MAX) end

--- Returns the text of a change, and its *load*, which limits both the bytes that wait and the weight that they hide.
---@param place string or as much of it as the tree's width
---@param weight integer of a new row; 0: the row is gone
---@return string
---@return integer load
function blocks.change(place, weight)
  return pack_record(CHANGE, weight, place), (weight > 0 and weight or 1) + floor(#place / LOAD_BYTES)
end

---@param block_max integer
---@return integer load that may wait in one place
function blocks.load_max(block_max) return block_max < LOAD_MAX and block_max or LOAD_MAX end

-- The rows of nodes ---------------------------------------------------------------------------------------------------

---@param node redis.Part[]
---@return string
local function encode(node)
  local texts = {}
  for i, part in ipairs(node) do
    texts[i] = pack_record(PART, part.count, part.weight, part.id, part.load, part.fence, part.changes or '')
  end
  return concat(texts)
end

---@param text string
---@return redis.Part[]
local function decode(text)
  local node, at = {}, 1
  while at < #text do
    local count, weight, id, load, fence, changes, following = unpack_record(PART, text, at)
    node[#node + 1], at = { count = count, weight = weight, id = id, load = load, fence = fence, changes = changes }, following
  end
  return node
end

---@param tree redis.Tree
---@param id integer
---@return string node
local function read_node(tree, id) return (assert(tree.tx:get(tree.zset.prefix .. 't' .. id))) end

--- Reads the row of a node, and passes on the changes that have waited for it.
---@param tree redis.Tree
---@param part redis.Part
---@return string, integer, integer, integer # as native.pass_on()
local function open(tree, part) return native.pass_on(read_node(tree, part.id), part.changes or '') end

--- Returns a tree that has all rows of a set in one block.
---@param tx flotilla.Tx
---@param zset redis.Zset
---@return redis.Tree
function blocks.new(tx, zset)
  return { tx = tx, zset = zset, root = pack_record(PART, zset.count, UNKNOWN, 0, 0, '', ''), changes = '', last_id = 0,
    width = 1, block_max = select(3, native.limits()), allowance = 0,
    put = function(name, text) tx:put(zset.prefix .. name, text) end }
end

--- Returns the stored tree of a set, or nil.
---@param tx flotilla.Tx
---@param zset redis.Zset
---@param changes string that wait in its head
---@return redis.Tree?
function blocks.find(tx, zset, changes)
  local text = tx:get(zset.prefix .. 't')
  if not text then return nil end
  local tree, last_id, width, taken, at = blocks.new(tx, zset), text:match '^(%d+) (%d+) (%d+) ()'
  tree.root, tree.changes = sub(text, at), sub(changes, taken + 1)
  tree.last_id, tree.width = assert(tonumber(last_id)), assert(tonumber(width))
  return tree
end

-- Reading -------------------------------------------------------------------------------------------------------------

---@class redis.Block
---@field before integer rows in earlier blocks
---@field count integer of its rows
---@field from string no place of it is below this one
---@field to string its places are below this one, and those of later blocks are not

--- Finds the block to which a place belongs, or that has the row with so many below it. Its bounds stay between the
--- ends of the set: see ranking.lua.
---@param tree redis.Tree
---@param target string|integer
---@return redis.Block
local function find_block(tree, target)
  local node, waiting, before, first, to = tree.root, tree.changes, 0, tree.zset.first, tree.zset.last .. '\0'
  local is_place = type(target) == 'string'
  while true do
    local passed, count, id, changes, fence, following = native.find_part(node, waiting, is_place and target or target - before)
    before, to = before + passed, following and following < to and following or to
    if id == 0 then return { before = before, count = count, from = fence > first and fence or first, to = to } end
    node, waiting = read_node(tree, id), changes
  end
end

--- Like rows.pass(), between two places.
---@param tree redis.Tree
---@param from string
---@param to string
---@param limit integer
---@param reverse? boolean
---@return integer count
---@return string? key
local function pass(tree, from, to, limit, reverse)
  local base = tree.zset.prefix .. 's'
  return rows.pass(tree.tx, { from = base .. from, to = base .. to, reverse = reverse }, limit)
end

--- Returns three bytes of a text as a number.
---@param text string
---@param at integer
---@return integer
local function number_at(text, at)
  local high, middle, low = byte(text, at, at + 2)
  return ((high or 0) * 256 + (middle or 0)) * 256 + (low or 0)
end

--- Returns how many rows are below a place of a block. It counts the side that is shorter if the places are evenly spread.
---@param tree redis.Tree
---@param block redis.Block
---@param place string
---@return integer
local function below_in(tree, block, place)
  local from, to, at = block.from, block.to, 1
  if place <= from then return block.before end
  if place >= to then return block.before + block.count end
  while byte(from, at) == byte(to, at) do at = at + 1 end
  if 2 * number_at(place, at) <= number_at(from, at) + number_at(to, at) then return block.before + pass(tree, from, place, block.count) end
  return block.before + block.count - pass(tree, place, to, block.count)
end

--- Returns how many rows are below a place, which need not have one.
---@param tree redis.Tree
---@param place string
---@return integer
function blocks.below(tree, place)
  if place <= tree.zset.first then return 0 end
  if place > tree.zset.last then return tree.zset.count end
  return below_in(tree, find_block(tree, place), place)
end

--- Returns how many rows are below the place `to`, but not below `from`.
---@param tree redis.Tree
---@param from string
---@param to string
---@return integer
function blocks.between(tree, from, to)
  if from >= to then return 0 end
  local block = find_block(tree, from)
  if to <= block.to then return (pass(tree, from > block.from and from or block.from, to, block.count)) end
  return blocks.below(tree, to) - below_in(tree, block, from)
end

--- Returns the place of the row that has so many below it.
---@param tree redis.Tree
---@param below integer less than the set's count
---@param ahead? integer rows above it that the caller reads next; negative: below it. Then one scan may do for both
---@return string
function blocks.place(tree, below, ahead)
  local block, zset = find_block(tree, below), tree.zset
  local upwards, downwards = below - block.before + 1, block.before + block.count - below
  local reverse, count = downwards < upwards, min(upwards, downwards)
  if ahead and (ahead < 0) == reverse then
    pass(tree, reverse and zset.first or block.from, reverse and block.to or zset.last .. '\0', count + math.abs(ahead), reverse)
  end
  local _, row = pass(tree, block.from, block.to, count, reverse)
  return sub(assert(row), #zset.prefix + 2)
end

---@param tree redis.Tree
---@return integer weight of its heaviest block
function blocks.heaviest(tree) return (select(3, native.pass_on(tree.root, tree.changes))) end

-- Writing -------------------------------------------------------------------------------------------------------------

--- Returns the rows from the beginning of a block on.
---@param tree redis.Tree
---@param block redis.Part
---@return flotilla.TxRange
local function rows_from(tree, block)
  local zset = tree.zset
  local from = block.fence > zset.first and block.fence or zset.first
  return { from = zset.prefix .. 's' .. from, to = zset.prefix .. 's' .. zset.last .. '\0' }
end

---@param node redis.Part[]
---@return integer weight of the heaviest block under it
local function weight_of(node)
  local weight = 0
  for i = 1, #node do weight = node[i].weight > weight and node[i].weight or weight end
  return weight
end

--- Returns the shortest text that is above one place, and not above the next one.
---@param place string
---@param following? string nil: it is not known
---@return string
local function fence_after(place, following)
  if not following then return place .. '\0' end
  local at = 1
  while byte(place, at) == byte(following, at) do at = at + 1 end
  return sub(following, 1, at)
end

--- Makes a block that is about half full, from places[first] on.
---@param tree redis.Tree
---@param fence string
---@param places string[] in their order
---@param first integer
---@param weights table<string, integer> by place; nil: 1
---@return redis.Part block
---@return string fence of the rows after it
local function take_block(tree, fence, places, first, weights)
  local last, weight = first, weights[places[first]] or 1
  while places[last + 1] and weight + (weights[places[last + 1]] or 1) <= tree.block_max / 2 do
    last, weight = last + 1, weight + (weights[places[last + 1]] or 1)
  end
  local stop, next_fence = last, fence_after(places[last], places[last + 1])
  for i = last - 1, places[last + 1] and max(last - CHOICES + 1, ceil((first + last) / 2)) or last, -1 do
    local other = fence_after(places[i], places[i + 1])
    if #other < #next_fence then stop, next_fence = i, other end
  end
  for i = stop + 1, last do weight = weight - (weights[places[i]] or 1) end
  return { fence = fence, count = stop - first + 1, weight = min(weight, tree.block_max), id = 0, load = 0 }, next_fence
end

--- Appends a block to `parts`. If it is too heavy, smaller ones are cut from its front, as far as the allowance goes.
---@param tree redis.Tree
---@param parts redis.Part[]
---@param block redis.Part
local function cut(tree, parts, block)
  local start, block_max = #tree.zset.prefix + 2, tree.block_max
  while block.weight > block_max and tree.allowance > 0 do
    local places, weights = {}, {}
    local page = rows.page(tree.tx, rows_from(tree, block), min(block.count, floor(block_max / 2) + 1), block_max * WEIGHT_BYTES)
    for i, row in ipairs(page) do
      places[i] = sub(row.key, start)
      if #row.value >= WEIGHT_BYTES then weights[places[i]] = blocks.weight(#row.value) end
      tree.allowance = tree.allowance - 1 - #row.value / WEIGHT_BYTES
    end
    local front, fence = take_block(tree, block.fence, places, 1, weights)
    parts[#parts + 1] = front
    local count = block.count - front.count
    if count == 0 then return end
    tree.width = max(tree.width, #fence)
    block = { fence = fence, count = count, weight = max(block.weight - front.weight, count), id = 0, load = 0 }
  end
  parts[#parts + 1] = block
end

---@param tree redis.Tree
---@return integer parts of a node, at most
local function node_max(tree) return max(floor(tree.block_max / 4), 3) end

--- Writes a list of parts as one or more nodes, and appends these to `parts`.
---@param tree redis.Tree
---@param parts redis.Part[]
---@param list redis.Part[] not empty
---@param old? redis.Part whose place the first node takes
---@return redis.Part[] parts
local function write_nodes(tree, parts, list, old)
  local nodes = ceil(#list / node_max(tree))
  for number = 1, nodes do
    local node, count = { unpack(list, floor(#list * (number - 1) / nodes) + 1, floor(#list * number / nodes)) }, 0
    for i = 1, #node do count = count + node[i].count end
    local part = { fence = node[1].fence, count = count, weight = weight_of(node), id = tree.last_id + 1, load = 0 }
    if old and number == 1 then part.fence, part.id = old.fence, old.id else tree.last_id = part.id end
    tree.put('t' .. part.id, encode(node))
    parts[#parts + 1] = part
  end
  return parts
end

--- Whether a part with these numbers can stay as it is.
---@param tree redis.Tree
---@param count integer
---@param weight integer
---@param load integer
---@return boolean
local function is_settled(tree, count, weight, load)
  return count > 0 and (weight <= tree.block_max or tree.allowance <= 0) and load <= blocks.load_max(tree.block_max)
end

--- Returns what becomes of the parts of an open node. The nodes below it that need it are written, or deleted.
---@param tree redis.Tree
---@param node redis.Part[]
---@return redis.Part[]
local function settle(tree, node)
  local parts = {}
  for _, part in ipairs(node) do
    if is_settled(tree, part.count, part.weight, part.load) then
      parts[#parts + 1] = part
    elseif part.id ~= 0 then
      local text, fewest, heaviest, fullest = open(tree, part)
      if is_settled(tree, fewest, heaviest, fullest) then -- so are all its parts
        tree.put('t' .. part.id, text)
        parts[#parts + 1] = { fence = part.fence, count = part.count, weight = heaviest, id = part.id, load = 0 }
      else
        local list = settle(tree, decode(text))
        if list[1] then write_nodes(tree, parts, list, part) else tree.tx:delete(tree.zset.prefix .. 't' .. part.id) end
      end
    elseif part.count > 0 then
      cut(tree, parts, part)
    end
  end
  return parts
end

--- Writes a tree. Its set is not empty, and its rows and ends are as its changes say.
---@param tree redis.Tree
---@param taken integer bytes of changes that stay in the head, although the tree has them
---@param allowance number
---@return boolean is_cut no block is too heavy
function blocks.save(tree, taken, allowance)
  tree.allowance = allowance
  local root = settle(tree, decode((native.pass_on(tree.root, tree.changes))))
  while #root == 1 and root[1].id ~= 0 do
    local node = decode((open(tree, root[1])))
    tree.tx:delete(tree.zset.prefix .. 't' .. root[1].id)
    root = settle(tree, node)
  end
  while #root > node_max(tree) do root = write_nodes(tree, {}, root) end
  tree.root, tree.changes = encode(root), ''
  tree.put('t', tree.last_id .. ' ' .. tree.width .. ' ' .. taken .. ' ' .. tree.root)
  return weight_of(root) <= tree.block_max
end

--- Cuts the block of a new tree without reading any rows.
---@param tree redis.Tree
---@param places string[] all of the set, in their order
---@param weights table<string, integer> by place; nil: 1
function blocks.fill(tree, places, weights)
  local root, first, fence = {}, 1, ''
  while places[first] do
    local block, next_fence = take_block(tree, fence, places, first, weights)
    root[#root + 1], tree.width = block, max(tree.width, #fence)
    first, fence = first + block.count, next_fence
  end
  tree.root, tree.changes = encode(root), ''
end

return blocks
