-- flotilla: guards/goals.lua
--
-- What a policy asks for should come true. A new hard rule that cannot hold, although all stores are usable, fails its
-- trial, and so does a new quota whose function fails. A soft rule may give way, so it only raises an alert.

---@type kv.Guard
return {
  doc = 'rules that stay unmet, and quotas that fail',
  lasting_ms = 120000,
  harm = function(_, now)
    local quotas = now.quotas or {}
    local failure, file = quotas.error, quotas.failed_file
    if file and now.changed[file] then return 'a quota fails: ' .. failure, { name = file, reason = file, is_failure = true } end
    local unmet = (now.unmet_rules or {})[1] -- those with a cause come first
    if unmet then return unmet.text, unmet.cause, --[[ only_alerts ]] not unmet.cause end
  end,
}
