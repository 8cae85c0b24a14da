-- Compares a list or message with that of a release. It may have gained words, but must have all old ones, in their order.
--
--   luajit tests/lib/has_words.lua TEXT RELEASED
--   dofile 'tests/lib/has_words.lua'(text, released)

---@param text string
---@param released string
local function has_words(text, released)
  local next_word = text:gmatch '[^%s,]+'
  for wanted in released:gmatch '[^%s,]+' do
    repeat
      local word = next_word() or error(('"%s" lacks "%s" of "%s"'):format(text, wanted, released), 2)
    until word == wanted
  end
end

if ... then has_words(...) end
return has_words
