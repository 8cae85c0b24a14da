-- Finds misspelt labels in the value of `flotilla policy set`. A rule does not say that a parameter names zones. But if
-- one of its texts, old or new, is the zone of a store, its other texts are taken to be zones too.

local param_labels = {}

local SHOWN_MAX = 10 -- of the names that exist

--- Returns the texts in a value as two sets: the keys of a map, and all others.
---@param value any
---@return table<string, true>[]
local function texts_of(value)
  local names, items = {}, {}
  for name, item in pairs(type(value) == 'table' and value or { value }) do
    if type(name) == 'string' then names[name] = true end
    if type(item) == 'string' and item ~= '' then items[item] = true end
  end
  return { names, items }
end

---@param set table<string, any>
---@return string[]
local function sorted(set)
  local list = {}
  for name in pairs(set) do list[#list + 1] = name end
  table.sort(list)
  return list
end

---@param set table<string, any>
---@return string
local function list_some(set)
  local list = sorted(set)
  return list[1] and table.concat(list, ', ', 1, math.min(#list, SHOWN_MAX)) .. (#list > SHOWN_MAX and ', ...' or '') or 'none'
end

---@param stores table[]  the rows of store.list
---@return table<string, table<string, true>>  for each label its values
local function labels_of(stores)
  local labels = {}
  for _, store in ipairs(stores) do
    for label, value in pairs(store.state ~= 'removed' and store.labels or {}) do
      labels[label] = labels[label] or {}
      labels[label][value] = true
    end
  end
  return labels
end

--- Returns warnings about the value of placement.labels.
---@param stores table[]  the rows of store.list
---@param value string
---@return string[]
function param_labels.check_names(stores, value)
  local labels, warnings = labels_of(stores), {}
  for label in value:gmatch '[^%s,]+' do
    if not labels[label] then table.insert(warnings, ('no store has the label "%s"; they have: %s'):format(label, list_some(labels))) end
  end
  return warnings
end

--- Returns warnings about the value of a rule's parameter.
---@param stores table[]  the rows of store.list
---@param old any
---@param new any
---@return string[]
function param_labels.check_values(stores, old, new)
  local labels, warnings, label_of = labels_of(stores), {}, {}
  for _, label in ipairs(sorted(labels)) do
    for value in pairs(labels[label]) do label_of[value] = label end
  end
  for i, texts in ipairs(texts_of(new)) do
    local label
    for _, some in ipairs { texts_of(old)[i], texts } do
      for _, text in ipairs(sorted(some)) do label = label_of[text] or label end
    end
    for _, text in ipairs(label and sorted(texts) or {}) do
      if not label_of[text] then
        table.insert(warnings, ('no store has the %s "%s"; they have: %s'):format(label, text, list_some(labels[label])))
      end
    end
  end
  return warnings
end

return param_labels
