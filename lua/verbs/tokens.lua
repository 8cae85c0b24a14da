-- Verbs for join tokens. `flotilla cluster token` makes them.

---@type kv.Verb[]
return {
  {
    name = 'token.list', role = 'admin', doc = 'The join tokens, without their secrets.',
    run = function(_, host) return host.call('token.list') end,
  },
  {
    name = 'token.revoke', role = 'admin', doc = 'Refuses a join token from now on.', example = 'token.revoke id=3fa85c0d91e27b64',
    args = { { name = 'id', type = 'string', required = true, doc = 'as in token.list' } },
    run = function(arguments, host) return host.call('token.revoke', arguments) end,
  },
}
