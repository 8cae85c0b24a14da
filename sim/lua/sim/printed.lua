-- What the policy prints: new lines go to standard error, and a spec can read all of them.

---@class Sim.Cluster
local cluster = require 'flotilla.sim.cluster'

local printed = require 'flotilla.sim.shipped' 'lib.printed'

local UNREAD_MAX = 10000 -- lines

function cluster:_copy_printed()
  local text = self.core:printed()
  if text == '' then return end
  self.shown, self.unread = self.shown or printed.new(), self.unread or {}
  local known = #self.shown.lines
  self.shown:add(text, self:now())
  for i = known + 1, #self.shown.lines do io.stderr:write(self.shown.lines[i], '\n') end
  for line in text:gmatch '[^\n]+' do
    if #self.unread < UNREAD_MAX then table.insert(self.unread, line) end
  end
end

--- Returns the lines that the policy has printed since the last call, such as "rules/eu.lua:3: store 1", with repeats.
---@return string[]
function cluster:printed()
  self:_copy_printed()
  local lines = self.unread or {}
  self.unread = nil
  return lines
end
