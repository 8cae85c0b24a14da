-- The verb that explains the placement of a region.

---@type kv.Verb
return {
  name = 'region.why', request = 'region.why', doc = 'Why a region is where it is, and not on each other store.',
  example = 'region.why id=7',
  args = {
    { name = 'id', type = 'u64', required = true, doc = 'the region' },
    { name = 'decisions', type = 'integer', default = 5, min = 0, max = 100, doc = 'how many of its last decisions' },
    { name = 'text', type = 'boolean', default = false, doc = 'return a text for people instead of a table' },
  },
  run = function(arguments, host) return require 'lib.why_report'(arguments, host) end,
  command = {
    summary = 'explain why a region is where it is',
    detail = 'Shows its rules, its last decisions, and for each store why it has no replica\nor does not lead. Changes nothing.\n'
      .. '  refused  the placement driver refuses the change, also if you ask for it\n'
      .. '  policy   why the policy does not make it\n',
    options = { { name = 'decisions', argument = 'N', doc = 'show its last N decisions (default: 5)' } },
    examples = { 'flotilla region why 7', 'flotilla region why 7 -o json' },
    run = function(cli, arguments)
      arguments.text = cli.format == 'table' or cli.format == 'raw'
      local why = cli.call('region.why', arguments)
      if arguments.text then cli.print(why .. '\n') else cli.show(why) end
    end,
  },
}
