-- Merges two values of a counter. A value has a count for each writer: berlin=12,paris=7. The counter is the sum of all
-- counts. Each writer changes only its own count, and only raises it. So if the two values have different counts for a
-- writer, the greater one is newer, and the result has that one.

-- Puts the counts in `text` into `counts`, except where `counts` has a greater one. Counts are compared as text, so
-- they can have any number of digits.
local function keep_greater_counts(text, counts)
  for item in text:gmatch '[^,]+' do
    local name, number = item:match '^([^=]+)=(%d+)$'
    if not name then error('the value must be a list like berlin=12,paris=7', 0) end
    number = number:gsub('^0+(%d)', '%1') -- removes leading zeros
    local known = counts[name] or ''
    if #number > #known or (#number == #known and number > known) then counts[name] = number end
  end
end

return function(a, b)
  local counts, names, items = {}, {}, {}
  keep_greater_counts(a, counts)
  keep_greater_counts(b, counts)
  for name in pairs(counts) do names[#names + 1] = name end
  table.sort(names)
  for i, name in ipairs(names) do items[i] = name .. '=' .. counts[name] end
  return table.concat(items, ',')
end
