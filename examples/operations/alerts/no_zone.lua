-- Finds stores without the label `zone`.
return {
  severity = 'warning',
  check = function(cluster)
    local problems = {}
    for _, store in ipairs(cluster.stores) do
      if store.state == 'up' and (store.labels.zone or '') == '' then
        problems[#problems + 1] = {
          text = ('Store %s has no zone.'):format(tostring(store.id)), help = 'Set cluster.labels in its config.', command = 'store list',
        }
      end
    end
    return problems
  end,
}
