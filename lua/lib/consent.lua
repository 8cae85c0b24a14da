-- flotilla: lib/consent.lua
-- What the verbs that can loosen a hard rule have in common. The PD leader decides (runtime/pd/plan/consent.h).

local consent = {
  ARGUMENT = { name = 'loosen_rules', type = 'boolean', doc = 'even if that allows data where a hard rule forbids it now' },
  CHECK_ONLY = { name = 'check_only', type = 'boolean', doc = 'change nothing; `loosens` in the result says if it needs loosen_rules' },
  OPTION = { name = 'loosen-rules', doc = 'allow data where a hard rule forbids it now, without a question' },
}

--- Sends the request of such a verb. A PD leader of an earlier release needs no consent, and would ignore `check_only`.
---@param host kv.Host
---@param request string
---@param arguments table
---@return table
function consent.call(host, request, arguments)
  if arguments.check_only and not host.call('policy.history').needs_consent then return {} end
  return host.call(request, arguments)
end

return consent
