-- flotilla: lib/origin.lua
--
-- Finds the rules for which a shipped pass makes a proposal. round:take() writes their files into the proposal, so that
-- guards and previews can name what a user must change.

local scopes = require 'lib.rules.scopes'

local origin = {}

local FILE_BYTES_MAX = 127 -- of struct pd_proposal
local NAMESPACE_BYTES = 4  -- an encoded key of this length is where a namespace begins

---@alias kv.Named { name: string }

--- Returns the first hard rule that forbids a store to have a role in the region.
---@param hard kv.HardRules
---@param region kv.Region
---@param role kv.Role
---@param store? kv.U64
---@return kv.Named?
function origin.forbidding(hard, region, role, store)
  local column = store and hard.columns[store]
  for _, rule in ipairs(column and scopes.of_region(hard.segments, region).rules or {}) do
    if rule[role] and rule[role]:byte(column) ~= 0 then return rule end
  end
end

--- Returns the rules whose preferences apply to the proposal.
---@param prefs kv.Prefs
---@param is_transfer boolean
---@return kv.Named[]
local function preferring(prefs, is_transfer)
  local found = { unpack(is_transfer and {} or prefs.prefer_replica) }
  for _, rule in ipairs(prefs.prefer_leader) do
    if is_transfer or not rule.given.prefer_replica then found[#found + 1] = rule end
  end
  return found
end

--- Returns the rules that count the regions of their scopes on each store: `scatter`, `together`, `apart_from` and the caps.
---@param prefs kv.Prefs
---@param is_transfer boolean
---@return kv.Named[]
local function counting(prefs, is_transfer)
  local found = { prefs.scatter or nil }
  for _, rule in ipairs(prefs.related and prefs.related.counted or {}) do
    local applies = is_transfer and rule.given.max_leaders or not is_transfer and (rule.given.max_replicas or rule.checked.apart)
    if (applies or rule.given.together) and rule ~= prefs.scatter then found[#found + 1] = rule end
  end
  return found
end

---@type table<string, fun(stores: kv.Stores, region: kv.Region, proposal: table): kv.Named[]>  by the file of a pass
local rules_behind = {}

rules_behind['passes/repairs.lua'] = function(stores, region, proposal)
  local hard, leaving, found = stores.rules.hard, proposal.from and stores.by_id[proposal.from], nil
  if not hard or not region.misplaced or leaving and leaving.lost then return {} end
  for _, peer in ipairs(region.peers) do
    local rule = origin.forbidding(hard, region, peer.learner and 'learner' or 'voter', peer.store)
    if rule and (not found or peer.store == proposal.from) then found = rule end
  end
  local terms = stores.rules:at(region).terms
  return { found or proposal.learner and terms.areas or terms.isolating[1] or terms.minimum or terms.areas }
end

rules_behind['passes/hand_over.lua'] = function(stores, region)
  return { stores.rules.hard and origin.forbidding(stores.rules.hard, region, 'leader', region.leader) }
end

rules_behind['passes/preferences.lua'] = function(stores, region, proposal)
  local prefs, is_transfer = stores.rules:at(region).prefs, proposal.kind == 'transfer_leader'
  local by_score, by_count, from = preferring(prefs, is_transfer), counting(prefs, is_transfer), proposal.from or region.leader
  if not by_count[1] then return by_score end
  for _, hook in ipairs { 'prefer_leader', not is_transfer and 'prefer_replica' or nil } do
    local scores = proposal.to and stores.rules:scores(region, hook)
    if scores and scores[proposal.to] > scores[from] then return by_score end
  end
  return by_count
end

rules_behind['passes/splits.lua'] = function(stores, region, proposal)
  local prefs, name = stores.rules:at(region).prefs, stores.rules:boundaries()[proposal.key]
  proposal.boundary = (name ~= nil or #proposal.key == NAMESPACE_BYTES) or nil
  for limit, amount in pairs { max_bytes = region.bytes, max_keys = region.keys, max_ops = region.reads_per_s + region.writes_per_s } do
    if not name and not proposal.boundary and prefs[limit] and amount > prefs[limit] then name = (prefs.set_by or {})[limit] end
  end
  return { name and { name = name } }
end

--- Returns the `file` of a proposal that these rules want; nil if there are none. It names as many as fit.
---@param rules kv.Named[]
---@return string?
function origin.files_of(rules)
  local text ---@type string?
  for _, rule in ipairs(rules) do
    local name = rule.name:gsub(' %([%w_-]+%)$', '') -- without "(exclusive)", or the member of a family
    local longer = ('%srules/%s.lua'):format(text and text .. ', ' or '', name)
    if not text or #longer <= FILE_BYTES_MAX then text = longer end
  end
  return text
end

--- Sets the `file` of a proposal unless it has one, and the `boundary` of a split.
---@param proposal table
---@param region kv.Region
---@param stores kv.Stores
---@param pass_file string  of the pass that makes it
function origin.mark(proposal, region, stores, pass_file)
  local find = rules_behind[pass_file]
  local rules = find and find(stores, region, proposal) or {}
  proposal.file = proposal.file or origin.files_of(rules) or pass_file
end

return origin
