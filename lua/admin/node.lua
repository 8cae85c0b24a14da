-- Verbs about the node that runs them: its state, options and log.

---@type kv.Verb[]
return {
  {
    name = 'status', doc = 'The identity and status of this node.',
    command = { summary = 'show the state of the node', examples = { 'flotilla status', 'flotilla -e 127.0.0.1:7701 status -o json' } },
  },
  {
    name = 'metrics', doc = 'The metrics, as /metrics shows them.', example = 'metrics prefix=flotilla_wal',
    args = { { name = 'prefix', type = 'string', default = '', doc = 'only metrics whose names have this prefix' } },
    command = { summary = 'show the metrics of the node' },
  },
  {
    name = 'config.set', doc = 'Changes an option of this node until it stops; returns the new value.',
    example = 'config.set name=region.copy_bytes_per_s value=128MiB',
    args = {
      { name = 'name', type = 'string', required = true, doc = 'the full option name, such as region.reads_max' },
      { name = 'value', type = 'string', required = true, doc = 'as in a config file, without quotes' },
    },
    command = {
      summary = 'change an option of the node until it stops',
      detail = [[
Only some options can change while a node runs; docs/reference/configuration.md marks them. VALUE is written as in
a config file, without quotes. To keep the value, write it into the config file too.
]],
    },
  },
  {
    name = 'config.show', doc = 'The effective value of every option.',
    command = { summary = 'show the options of the node as they are in force' },
  },
  {
    name = 'log.level', doc = 'Shows the level of the log, or sets it.', example = 'log.level level=debug',
    args = {
      { name = 'level', type = 'string', choices = { 'trace', 'debug', 'info', 'warn', 'error' }, doc = 'the lowest level that is logged' },
    },
    command = {
      arguments = '[LEVEL]', summary = 'show or set the log level of the node',
      detail = 'LEVEL is trace, debug, info, warn or error. The node uses it until it stops.\n',
      examples = { 'flotilla log level', 'flotilla log level debug' },
    },
  },
  {
    name = 'log.tail', doc = 'The last lines of the log.', example = 'log.tail lines=50',
    args = { { name = 'lines', type = 'integer', default = 20, min = 1, max = 1000, doc = 'how many' } },
    command = { summary = "show the last lines of the node's log" },
  },
  {
    name = 'fault.partition', alias = 'net.cut', request = 'net.cut', example = 'fault.partition stores=2,3',
    doc = 'Drops all messages from this node to these stores; no stores: ends the partition. For tests: needs allow_faults.',
    args = { { name = 'stores', type = 'ids', doc = 'their numbers' } },
    command = {
      arguments = '[STORES]', summary = 'drop all messages from the node to other stores, for tests',
      detail = [[
STORES are numbers with commas between. Without them the node sends to all stores again. It needs
allow_faults in the node's config. For a partition run it on the nodes of both sides.
]],
      examples = { 'flotilla -e 127.0.0.1:7701 fault partition 2,3', 'flotilla -e 127.0.0.1:7701 fault partition' },
    },
  },
}
