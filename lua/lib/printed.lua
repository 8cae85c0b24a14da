-- flotilla: lib/printed.lua
-- Chooses which of the lines that a policy prints are shown in a spec or a preview. Every plan calls the same hooks, so
-- most lines repeat. A line is shown unless its print() also wrote it the last time.
--
--   plan 1   rules/a.lua:3: store 1   rules/a.lua:3: store 2     both are shown
--   plan 2   rules/a.lua:3: store 1   rules/a.lua:3: store 4     only "store 4"

local escaped = require 'lib.escaped'

local LINES_MAX = 200

---@class kv.Printed
---@field lines string[]  those to show, each with its time
---@field last table<string, table<string, true>>  file and line of a print() -> what it wrote the last time
local printed = {}
printed.__index = printed

---@return kv.Printed
function printed.new() return setmetatable({ lines = {}, last = {} }, printed) end

--- Appends the new lines of `text` to `lines`, without control characters.
---@param text string  what the policy has printed since the last call
---@param seconds number  of simulated time
function printed:add(text, seconds)
  local lines, now = self.lines, {}
  for line in text:gmatch '[^\n]+' do
    if lines[LINES_MAX + 1] then return end
    local place = line:match '^.-:%d+: ' or ''
    now[place] = now[place] or {}
    if not now[place][line] and not (self.last[place] or {})[line] then
      lines[#lines + 1] = lines[LINES_MAX] and ('(only the first %d printed lines are shown)'):format(LINES_MAX)
        or ('at %.0f s: %s'):format(seconds, escaped(line, '%c'))
    end
    now[place][line] = true
  end
  for place, written in pairs(now) do self.last[place] = written end
end

return printed
