-- What one plan (a run of the placement policy) returns: at most `max` proposals, each for a different region,
-- and notes that say why other regions were left alone.
local answer = {}
answer.__index = answer

local NOTES_MAX = 20 -- for one plan; the same note for a thousand regions counts as one

function answer.new(max) return setmetatable({ proposals = {}, taken = {}, max = max, notes = {}, alike = {} }, answer) end

function answer:is_full() return #self.proposals >= self.max end

function answer:has(region) return self.taken[region.id] end

-- Excludes a region from further proposals, because it takes part in another region's proposal.
function answer:close(region) self.taken[region.id] = true end

-- Adds the proposal, unless there are `max` already or the region has one. Returns true if it was added. If `proposal`
-- is nil, adds the note `why_not`.
function answer:add(region, proposal, why_not)
  if not proposal then
    if why_not then self:note(region, why_not) end
    return false
  end
  if self:is_full() or self.taken[region.id] then return false end
  proposal.region = region
  self.proposals[#self.proposals + 1] = proposal
  self.taken[region.id] = true
  return true
end

-- Adds a note, about a region unless that is nil. Notes that differ only in their numbers are grouped: text() shows the
-- first and a count of the others.
function answer:note(region, why)
  local pattern = why:gsub('%d[%d.]*', '#')
  local similar = self.alike[pattern]
  if similar then
    similar.more = similar.more + 1
  elseif #self.notes < NOTES_MAX then
    self.alike[pattern] = { text = region and ('region %s: %s'):format(tostring(region.id), why) or why, more = 0 }
    self.notes[#self.notes + 1] = self.alike[pattern]
  end
end

-- Returns the notes as lines of text.
function answer:text()
  local lines = {}
  for i, note in ipairs(self.notes) do
    lines[i] = note.text .. (note.more > 0 and (' (and %d more)'):format(note.more) or '')
  end
  return lines
end

return answer
