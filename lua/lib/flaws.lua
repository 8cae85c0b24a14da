-- flotilla: lib/flaws.lua
-- Finds the flaws of rules that show without a cluster. runtime/script/policy/flaws.h says what becomes of them.
local members = require 'lib.rules.members'
local mistakes = require 'lib.rules.mistakes'
local values_of = require 'lib.values'

local HARD_HOOKS = { 'may_hold', 'may_learn', 'may_lead' }
local WORDS_MAX = 20   -- of one file, that are tried as values of labels
local PROBES_MAX = 500 -- of all rules together: a node makes them whenever it loads the scripts

--- Returns values that the labels of stores may have: the words in the quoted texts of a file.
---@param text string
---@return string[]
local function likely_labels(text)
  local words, seen = { 'true' }, {}
  for quoted in text:gmatch '["\']([^"\'\n]*)["\']' do
    local word = quoted:gsub('%%(%p)', '%1'):match '%w[%w_-]*'
    if word and not seen[word] then words[#words + 1], seen[word] = word, true end
    if #words == WORDS_MAX then break end
  end
  return words
end

--- Asks the hard hooks of a rule about a store whose labels all have this value. Their errors do not count.
---@param rule kv.CheckedRule
---@param value string
---@param protect kv.Protect
local function probe(rule, value, protect)
  for _, hook in ipairs(HARD_HOOKS) do
    if rule.given[hook] then
      local store = { id = 1, labels = setmetatable({}, { __index = function() return value end }), flags = {} }
      local ok, answer = protect(rule.given[hook], store, values_of(rule.given.params))
      if ok then mistakes.to_boolean(rule, hook, answer) end
    end
  end
end

--- Returns the first flaw; nil if there is none. The dry run has already asked the hooks about its stores.
---@param rules kv.CheckedRule[]
---@param text_of fun(file: string): string
---@param protect kv.Protect
---@return string?
return function(rules, text_of, protect)
  local labels, probes_each = {}, math.max(1, math.floor(PROBES_MAX / #rules)) -- labels: by file
  for _, rule in ipairs(rules) do
    local why, field = members.odd_name(rule)
    if rule.given.may_hold and field == 'scope' then return ('%s: %s'):format(rule.where 'scope', why) end -- it would protect nothing
    labels[rule.file] = labels[rule.file] or likely_labels(probes_each > 1 and text_of(rule.file) or '')
    for i = 1, math.min(#labels[rule.file], probes_each) do probe(rule, labels[rule.file][i], protect) end
    if mistakes.odd_answer(rule) then return mistakes.odd_answer(rule) end
  end
end
