-- Captures and previews. The node only sends the capture: a preview runs in the program (cli/lua/preview.lua).

---@type kv.Verb[]
return {
  {
    name = 'policy.capture', doc = 'One page of a capture: stores, regions, load and scripts.',
    args = { { name = 'cursor', type = 'table', doc = 'that of the page before' } },
    command = {
      summary = 'save stores, regions, scripts and a day of load to a file, for a spec or a preview', arguments = 'FILE', options = {},
      detail = [[
The file has no values. It has keys: the bounds of regions, and samples of those that were used lately.
FILE must not exist yet; - is the standard output.
]],
      examples = { 'flotilla policy capture policy/spec/incident.jsonl' }, formats = false,
      run = function(_, _, words) require('preview').save(words[1]) end,
    },
  },
  {
    name = 'policy.preview', request = 'policy.capture', doc = 'What a policy would do; only as `flotilla policy preview`.',
    run = function() error('a preview does not run on a node: use `flotilla policy preview`', 0) end,
    command = {
      summary = 'show what a policy, or the loss of stores, would do to the cluster', arguments = '[DIR]',
      detail = [[
Runs the scripts in DIR, or else those in force, on a copy of the cluster's state until it comes to rest. Changes
nothing. Exits with 1 if it finds a problem, such as a rule that cannot be met, or a policy that never comes to rest.
Its work is limited: if the policy is still busy then, it warns that it has not finished. It shows what the policy prints.
With DIR or --set, it also replays the last hours of load for both policies, for at most ten seconds.

STORES are ids (3 or 3,4), or labels that a store must all have (zone=b,rack=2). The first four options can be repeated.
]],
      options = {
        { name = 'lose', argument = 'STORES', repeats = true, doc = 'as if these stores had failed for good' },
        { name = 'drain', argument = 'STORES', repeats = true, doc = 'as if these stores were drained' },
        { name = 'add', argument = 'LABELS', repeats = true, doc = 'as if an empty store with these labels had joined' },
        { name = 'set', argument = 'NAME=VALUE', repeats = true, doc = 'as if this parameter were set' },
        { name = 'replay', argument = 'TIME', doc = 'replay so much of the recorded load, however long it takes: up to 24h, or none' },
        { name = 'effort', argument = 'FACTOR', doc = 'do up to so many times the usual work before the preview stops unfinished' },
        { name = 'from', argument = 'FILE', doc = 'start from a file of `policy capture`, without a node' },
        { name = 'strict', doc = 'also exit with 1 if keys would survive less than now, or a guard finds harm' },
        { name = 'strict-guards', implies = 'strict',
          doc = 'like --strict, and also for harm that it only warns of, or an unfinished preview' },
      },
      examples = {
        'flotilla policy preview policy', 'flotilla policy preview --lose zone=b', 'flotilla policy preview --add zone=d --drain 3',
        'flotilla policy preview policy --replay 24h', 'flotilla policy preview --set repair.replicas=5 --from incident.jsonl',
      },
      run = function(_, given, words) return require('preview').command(given, words[1]) end,
    },
  },
}
