-- flotilla: lib/verbs/standby.lua
--
-- Keeps a `restore --follow` that was taken over from changing the namespaces of a standby.

---@type kv.Verb[]
return {
  {
    name = 'backup.change_standby', request = 'namespace.drop', command = false,
    doc = 'Creates, changes or drops a namespace for the owner of a standby.',
    args = {
      { name = 'owner', type = 'string', required = true, doc = 'nothing is done unless the record of the standby has this name' },
      { name = 'command', type = 'string', required = true, choices = { 'namespace.create', 'namespace.alter', 'namespace.drop' },
        doc = 'what is done' },
      { name = 'arguments', type = 'table', required = true, doc = 'of the command' },
    },
    run = function(arguments, host)
      local status = host.call('backup.status', { with_cluster = true })
      if not status.is_standby or status.owner ~= arguments.owner then return { is_owner = false } end
      return { is_owner = true, result = host.call(arguments.command, arguments.arguments) }
    end,
  },
}
