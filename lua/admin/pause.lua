-- Verbs that pause the policies. The placement driver enforces the pause (runtime/pd/plan/pause.h).

local duration = { name = 'duration', type = 'string', default = '1h', doc = 'how long, such as 90m; at most 30d' }
local reason = { name = 'reason', type = 'string', doc = 'why, for your colleagues; `policy list` shows it' }
local repairs = { name = 'repairs', type = 'boolean', doc = 'also pause drains and the replacement of lost replicas' }

---@type kv.Verb[]
return {
  {
    name = 'policy.pause', doc = 'Pauses balancing, splits and merges for a while; repairs go on.',
    example = 'policy.pause duration=2h reason=benchmark', args = { duration, reason, repairs },
    command = {
      options = {
        { name = 'for', field = 'duration', argument = 'TIME', doc = duration.doc .. ' (default: 1h)' },
        { name = 'reason', argument = 'TEXT', doc = reason.doc }, { name = 'repairs', doc = repairs.doc },
      },
      detail = [[
Moves under way finish, and your own commands still work. The pause outlasts
restarts, and ends by itself. A new pause replaces the old one.
]],
    },
  },
  { name = 'policy.resume', doc = 'Ends a pause of the policies.' },
}
