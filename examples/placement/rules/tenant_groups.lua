-- The rows and the index of a tenant share their stores and their leader. Balance moves each tenant as a whole.
local rules = {}
for i, tenant in ipairs { 'ada', 'ben', 'cy' } do
  rules[i] = { name = tenant, scope = { prefixes = { 'rows/' .. tenant, 'index/' .. tenant } }, together = true }
end
return rules
