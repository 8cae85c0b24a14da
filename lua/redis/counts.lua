-- flotilla: redis/counts.lua
-- Which sorted sets have a tree of counts (blocks.lua), and how it keeps up with them. The head says:
--
--   state      the head has                     the tree
--   small      only the ends                    there is none: the set is no larger than a block
--   counted    a width, and the last changes    has all other changes. Only writes of the set change it
--   rough      the same, with the width 0       has blocks that are too heavy, or no rows yet. A timer cuts it
--   old        only the ends, but many members  is as for `rough`. Such a head is from before release 0.5
--
-- 1. The head is written anyway, so changes wait there. Most writes of a large set thus cost no further row.
-- 2. A change has only as much of its place as tells the parts of the tree apart: the *width*. While the timer makes new
--    fences, nobody knows how much that will be.
-- 3. The timer and readers never write the head, because WATCH would take that for a change. Instead the root says how
--    many of the head's changes it has.
-- 4. A write cuts blocks in proportion to what it has changed, and leaves the rest to the timer.
local blocks = require 'redis.blocks'
local commands = require 'redis.commands'
local heads = require 'redis.heads'
local native = require 'redis.native'
local stage = require 'redis.stage'

local concat, limits, sub = table.concat, native.limits, string.sub

local counts = {}

local MARK = '\255' -- begins the `extra` of a head with a width
local OLD_MIN = 257 -- members of an old set. This is part of the format: a smaller one with such a head has no tree

---@class redis.Zset: redis.Head
---@field first string no place is below it
---@field last string no place is above it
---@field lost_first? boolean the member at `first` has been removed
---@field lost_last? boolean
---@field width? integer nil: the set is small
---@field changes string that the head had
---@field fresh? string[] later ones
---@field load integer of them all
---@field is_old? boolean

--- Returns how many rows are much to read for a command. The small blocks of simulators make that small too.
---@param block_max integer
---@return number
local function many(block_max) return block_max * block_max / 4 end

-- The head ------------------------------------------------------------------------------------------------------------

local ENDS = 's*' -- small, old: first, last
local COUNTED = '21ss*' -- counted, rough, after MARK: width, load, first, last, changes
local MARKED = '*' .. COUNTED

--- Reads the `extra` of a head.
---@param head redis.Head
---@return redis.Zset
function counts.unpack(head)
  local zset, extra = head --[[@as redis.Zset]], head.extra
  if extra == '' then
    zset.first, zset.last = '\255\255', ''
  elseif extra < MARK then
    zset.first, zset.last = native.unpack(ENDS, extra)
    if zset.count >= OLD_MIN then zset.width, zset.load, zset.changes, zset.is_old = 0, 0, '', true end
  else
    zset.width, zset.load, zset.first, zset.last, zset.changes = native.unpack(COUNTED, extra, 2)
  end
  return zset
end

---@param zset redis.Zset
---@return string extra
local function pack(zset)
  if not zset.width or zset.is_old then return native.pack(ENDS, zset.first, zset.last) end
  return native.pack(MARKED, MARK, zset.width, zset.load, zset.first, zset.last, zset.changes)
end

-- Cutting in the background -------------------------------------------------------------------------------------------

---@param call redis.Call
---@param head redis.Head
local function set_timer(call, head) call.tx:schedule(head.prefix .. 't', 0, '.redis', 'count', head.row, head.generation) end

---@param tree redis.Tree
---@return boolean
local function is_usable(tree) return tree.zset.width ~= 0 or blocks.heaviest(tree) <= 4 * many(tree.block_max) end

--- Cuts some blocks of a rough or old set, and writes no head.
---@param call redis.Call
---@param tree redis.Tree
---@param allowance number
local function cut_some(call, tree, allowance)
  if not blocks.save(tree, #tree.zset.changes, allowance) then set_timer(call, tree.zset) end
end

--- The timer. It may run at any time.
---@param call redis.Call
---@param row string
---@param generation string
---@return boolean is_usable or there is nothing to do
function counts.step(call, row, generation)
  local head = heads.decode(call, row, call.tx:get(row))
  local zset = head and head.generation == generation and counts.unpack(head)
  if not zset or zset.width ~= 0 then return true end
  local tree = blocks.find(call.tx, zset, zset.changes) or blocks.new(call.tx, zset)
  cut_some(call, tree, many(tree.block_max) / 4)
  return is_usable(tree)
end

-- `.count row generation command ...` does the timer's work until the tree is of use, and then becomes the command.
commands.group 'generic'('.count', { arity = -4, flags = '', keys = {} }, function(call, args)
  local again = {}
  for i = counts.step(call, args[2], args[3]) and 4 or 1, #args do again[#again + 1] = args[i] end
  return nil, { again = again }
end)

-- The copy of a rough set gets a tree of its own.
function stage.leave_out.zset(call, source, copy)
  if counts.unpack(source).width ~= 0 then return nil end
  set_timer(call, copy)
  return source.prefix .. 't'
end

-- Reading -------------------------------------------------------------------------------------------------------------

--- Whether a command that only reads may write a tree. It must also be served if the disk is full.
---@param call redis.Call
---@return boolean
local function may_convert(call)
  local _, _, _, is_disk_full = limits()
  return not is_disk_full and not call.cannot_write
end

--- Returns the tree of a set. Without one, the caller counts rows. The command must not have written anything.
---@param call redis.Call
---@param zset redis.Zset
---@return redis.Tree?
function counts.find(call, zset)
  if not zset.width then return nil end
  local tree = blocks.find(call.tx, zset, zset.changes)
  if tree then return is_usable(tree) and tree or nil end
  if not may_convert(call) then return nil end
  cut_some(call, blocks.new(call.tx, zset), 0) -- a set that is only read gets its tree too
  if not call.is_atomic then commands.postpone() end -- and keeps the timer if the command then exceeds its budget
end

--- For a command to which counts.find() has given no tree, and that must pass so many rows. If they are many, it
--- begins anew when the tree is there, unless it cannot wait.
---@param call redis.Call
---@param zset redis.Zset
---@param passed integer
function counts.await(call, zset, passed)
  if zset.width ~= 0 or call.is_atomic or not may_convert(call) then return end
  if passed > many((select(3, limits()))) then commands.postpone('.count', zset.row, zset.generation) end
end

-- Writing -------------------------------------------------------------------------------------------------------------

--- Notes that a set with a width has gained or lost a row.
---@param zset redis.Zset
---@param place string
---@param member? string nil: it is gone
function counts.note(zset, place, member)
  local fresh, width = zset.fresh or {}, zset.width
  local change, load = blocks.change(width == 0 and place or sub(place, 1, width), member and blocks.weight(#member) or 0)
  fresh[#fresh + 1], zset.fresh, zset.load = change, fresh, zset.load + load
end

--- Moves the changes from the head to the tree.
---@param call redis.Call
---@param zset redis.Zset
---@param allowance number for cutting, if the call can afford it
local function flush(call, zset, allowance)
  local tree = zset.width and blocks.find(call.tx, zset, zset.changes) or blocks.new(call.tx, zset)
  local is_cut = blocks.save(tree, 0, math.min(allowance, many(tree.block_max), limits() / 8))
  if not is_cut then set_timer(call, zset) end
  zset.width, zset.load, zset.changes, zset.is_old = is_cut and tree.width or 0, 0, '', nil
end

--- Ends a change of a set whose ends are right: writes what the tree needs, and sets `extra`.
---@param call redis.Call
---@param zset redis.Zset
function counts.save(call, zset)
  local _, _, block_max = limits()
  if zset.fresh then zset.changes, zset.fresh = zset.changes .. concat(zset.fresh), nil end
  if not zset.width then
    if zset.count > block_max then flush(call, zset, math.huge) end
  elseif zset.count <= block_max / 2 then
    for _, row in ipairs(call.tx:scan { prefix = zset.prefix .. 't' }) do call.tx:delete(row.key) end
    zset.width, zset.is_old = nil, nil
  elseif zset.is_old or zset.load > blocks.load_max(block_max) then
    flush(call, zset, 2 * zset.load + (zset.width == 0 and 0 or 4 * block_max))
  end
  zset.extra = pack(zset)
end

--- Sets `extra` for a set that is stored whole, and appends the rows of its tree to its others.
---@param call redis.Call
---@param zset redis.Zset
---@param list redis.Element[]
---@param suffixes string[]
---@param texts string[]
function counts.store(call, zset, list, suffixes, texts)
  local _, _, block_max = limits()
  if #list > block_max then
    local tree, places, weights = blocks.new(call.tx, zset), {}, {}
    for i, element in ipairs(list) do
      local weight = blocks.weight(#element.member)
      places[i], weights[element.place] = element.place, weight > 1 and weight or nil
    end
    table.sort(places)
    function tree.put(name, text) suffixes[#suffixes + 1], texts[#texts + 1] = name, text end
    blocks.fill(tree, places, weights)
    blocks.save(tree, 0, 0)
    zset.width, zset.load, zset.changes = tree.width, 0, ''
  end
  zset.extra = pack(zset)
end

return counts
