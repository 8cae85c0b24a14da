-- The steps of `flotilla recover`, which runs them on each node. They are no commands of their own.

local region = { name = 'region', type = 'u64', required = true, doc = 'the region' }

---@type kv.Verb[]
return {
  {
    name = 'recover.inspect', doc = 'The replicas on this node, with their logs, for flotilla recover.', command = false,
    args = { { name = 'after', type = 'string', default = '', doc = 'the last start key on the previous page' } },
  },
  {
    name = 'recover.commit', doc = 'Forces a replica to apply its log, after its region has permanently lost its majority.',
    example = 'recover.commit region=7 last=120', command = false,
    args = {
      region,
      { name = 'last', type = 'u64', required = true, doc = 'the last log entry, as planned' },
      { name = 'committed', type = 'u64', default = 0, doc = 'splits and merges after this log entry are left out' },
    },
  },
  {
    name = 'recover.drop', doc = 'Deletes the old replica of a region that no longer exists. Call it until the result is true.',
    example = 'recover.drop region=7', args = { region }, command = false,
  },
  {
    name = 'recover.plan', doc = 'Sends this node a part of the recovery plan, for flotilla recover.',
    example = 'recover.plan text=...', command = false,
    args = {
      { name = 'text', type = 'string', required = true, doc = 'lines of the plan' },
      { name = 'first', type = 'boolean', default = false, doc = 'forget earlier parts' },
      { name = 'starts', type = 'u64', doc = 'expected start counter: the plan is refused if the node has restarted' },
    },
  },
  { name = 'recover.restart', doc = 'Restarts this node to apply the recovery plan.', command = false },
}
