-- Verbs that revoke certificates and join tokens.

local certificates = {
  { name = 'name', type = 'string', default = '', doc = 'all certificates issued so far with this name' },
  { name = 'serial', type = 'string', default = '', doc = 'instead: the serial number of one certificate' },
}
local serial_option = {
  name = 'serial', argument = 'NUMBER', doc = 'only the certificate with this serial number (openssl x509 -noout -serial -in FILE)',
}

--- Returns the arguments of `cert revoke` or `cert unrevoke`, which need either a name or --serial.
---@param cli kv.Cli
---@param given table
---@return table
local function checked(cli, given)
  if (given.name == nil) == (given.serial == nil) then cli.usage 'give the name in the certificates, or --serial NUMBER' end
  return given
end

--- Runs `cert revoke`. Then waits for two seconds, so that a certificate that is made after this command is not refused too:
--- certificates say only in whole seconds when they were made, and the clocks of two stores may differ by half a second.
--- During the wait the nodes also receive the revocation.
---@param cli kv.Cli
---@param given table
local function revoke(cli, given)
  local answer = cli.call('cert.revoke', checked(cli, given))
  if answer.known == false then cli.warn('%s', answer.note) else cli.show(answer) end
  cli.sleep(2000)
  return answer.known == false and cli.NO or cli.OK
end

---@type kv.Verb[]
return {
  {
    name = 'cert.revoke', doc = 'Refuses certificates from now on.', example = 'cert.revoke name=anna', args = certificates,
    command = {
      arguments = '[NAME]', options = { serial_option }, formats = false, run = revoke,
      summary = 'refuse certificates of a user, or of a removed node',
      detail = [[
All nodes refuse the certificates with this name that were made until now, within about a second, and end their
connections. A new one with the same name is accepted. What a store of the cluster uses cannot be revoked:
remove the store first. A gateway is cut off, and joins again with a new token.
docs/guides/certificates.md says what to do with a stolen one.
If no store, gateway or user has the name, it is revoked all the same, but the command says so and exits with 1.
]],
      examples = { 'flotilla cert revoke anna', 'flotilla cert revoke 10.0.0.3:7700', 'flotilla cert revoke --serial 3A52C1' },
    },
  },
  {
    name = 'cert.unrevoke', doc = 'Accepts revoked certificates again.', example = 'cert.unrevoke name=anna', args = certificates,
    command = {
      arguments = '[NAME]', options = { serial_option }, formats = false, summary = 'accept revoked certificates again',
      run = function(cli, given) return cli.run('cert.unrevoke', checked(cli, given)) end,
    },
  },
  { name = 'cert.revoked', doc = 'The revoked certificates.', command = { summary = 'list the revoked certificates' } },
  {
    name = 'token.list', doc = 'The join tokens, without their secrets.',
    command = {
      summary = 'list the join tokens, without their secrets',
      detail = '`cluster token` makes them. Used and expired ones stay in the list for at least a day.\n',
    },
  },
  {
    name = 'token.revoke', doc = 'Refuses a join token from now on.', example = 'token.revoke id=3fa85c0d91e27b64',
    args = { { name = 'id', type = 'string', required = true, doc = 'as in token.list' } },
    command = {
      summary = 'refuse a join token from now on',
      detail = 'ID is from `token list`, or the token itself. A node that has joined with it stays in the cluster.\n',
      -- For a whole token only its id is sent, so that the audit log never has a secret, also not one with a typing error.
      run = function(cli, given)
        local id = #given.id <= 16 and given.id or cli.token_id(given.id)
        if not id then cli.usage 'give a whole join token, or its id from flotilla token list' end
        return cli.run('token.revoke', { id = id })
      end,
    },
  },
}
