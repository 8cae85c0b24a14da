-- Verbs around placement rules.

-- Says in words whether a rule holds.
---@param rule table  an item of `rules` in the result of the request policy.rules
---@return string
local function status_of(rule)
  if rule.holds and rule.prefers_none then
    return ('holds, but %s gives no allowed store a score above 0: compare it with `flotilla store list` and the hard rules')
      :format(rule.prefers_none)
  end
  if rule.holds then return 'holds' end
  local example = rule.example and (' (region %s)'):format(tostring(rule.example)) or ''
  if rule.problem then return ('cannot hold%s: %s'):format(example, rule.problem) end
  local regions = rule.regions == 1 and '1 region' or ('%d regions'):format(rule.regions)
  if rule.forced == rule.regions then return ('overridden for %s%s: `region release` ends that'):format(regions, example) end
  return ('does not hold yet for %s%s'):format(regions, example)
end

---@type kv.Verb[]
return {
  {
    name = 'policy.rules', doc = 'The rules in force, and whether each one holds.',
    run = function(_, host)
      local answer = host.call('policy.rules')
      local rows, stores = answer.rules, {}
      for _, rule in ipairs(rows) do rule.status = status_of(rule) end
      for i, id in ipairs(answer.other_rules_on) do stores[i] = tostring(id) end
      local why = answer.held
        or stores[1] and ('store %s: they come into force when all running stores have them'):format(table.concat(stores, ', '))
      if why then rows[#rows + 1] = { name = '(other rules)', scope = '', holds = false, status = 'not in force: ' .. why } end
      if answer.error then
        local name, row = answer.error:match '^rules/(.-)%.lua:' or '(policy)', nil
        for _, rule in ipairs(rows) do row = rule.name == name and rule or row end
        if not row then
          row = { name = name, scope = '' }
          rows[#rows + 1] = row
        end
        row.holds, row.status = false, 'every plan fails, and only urgent repairs go on: ' .. answer.error
      end
      return rows
    end,
  },
  {
    name = 'policy.adopt', doc = "Puts the PD leader's rules in force, although other nodes have different ones.",
    run = function(_, host) return host.call('policy.adopt') end,
  },
  {
    name = 'region.release', doc = 'Lets the policies move a region again that was placed by hand.', example = 'region.release id=7',
    args = { { name = 'id', type = 'u64', required = true, doc = 'the region' } },
    run = function(arguments, host) return host.call('region.release', arguments) end,
  },
}
