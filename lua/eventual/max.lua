-- Merges two numbers to the greater one. Numbers are decimal, with any number of digits: 12, -3, 0.25.

-- Splits a number into its sign and the digits before and after the point, without superfluous zeros. The digits stay
-- text, because a Lua number has only about 16 of them.
local function parse(text)
  local sign, whole, part = text:match '^(%-?)(%d+)%.(%d+)$'
  if not whole then sign, whole = text:match '^(%-?)(%d+)$' end
  if not whole then error('the value is not a decimal number', 0) end
  whole, part = whole:gsub('^0+(%d)', '%1'), (part or ''):gsub('0+$', '')
  return { negative = sign == '-' and whole .. part ~= '0', whole = whole, part = part }
end

local function is_less(a, b)
  if a.negative ~= b.negative then return a.negative end
  if a.negative then a, b = b, a end -- of two negative numbers, the greater magnitude is less
  if #a.whole ~= #b.whole then return #a.whole < #b.whole end
  if a.whole ~= b.whole then return a.whole < b.whole end
  return a.part < b.part
end

return function(a, b)
  local greatest, other = parse(a), parse(b)
  if is_less(greatest, other) then greatest = other end
  local part = greatest.part ~= '' and '.' .. greatest.part or ''
  return (greatest.negative and '-' or '') .. greatest.whole .. part
end
