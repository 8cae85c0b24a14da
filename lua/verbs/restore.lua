-- The verb with which a restore waits for the placement rules.

--- Says what must happen before rows are written. A rule that cannot hold, or was overridden by hand, is not waited for.
---@param answer table  the result of the request policy.rules
---@param namespace integer  the id of the newest namespace that gets rows
---@return { waits_for: string?, regions: integer? }
local function pending(answer, namespace)
  if not answer.in_force then
    return { waits_for = 'the rules to come into force' .. (answer.held and ': ' .. answer.held or '') }
  elseif answer.namespaces and answer.namespaces < math.max(answer.namespaces_now, namespace) then
    return { waits_for = 'the rules to cover the new namespaces' }
  end
  local regions, first = 0, nil
  for _, rule in ipairs(answer.rules) do
    if not rule.problem and rule.regions > rule.forced then
      regions, first = regions + rule.regions - rule.forced, first or rule.name
    end
  end
  return { regions = regions, waits_for = first and ('rule %s to hold (regions to move: %d)'):format(first, regions) }
end

---@type kv.Verb[]
return {
  {
    name = 'policy.pending', doc = 'What must happen until new rows reach only the stores that the rules allow.',
    args = { { name = 'namespace', type = 'integer', default = 1, doc = 'the id of a namespace that was just created' } },
    run = function(arguments, host)
      local ok, answer = pcall(host.call, 'policy.rules')
      if ok then return pending(answer, arguments.namespace) end
      if not tostring(answer):find('no command of that name', 1, true) then error(answer, 0) end
      return { regions = 0 } -- the PD leader is too old for rules
    end,
  },
}
