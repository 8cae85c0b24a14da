-- Some tenants and their archive stay in Europe. All other tenants stay out of Frankfurt.
local european = { prefixes = { 'customer/anna/', 'customer/jules/' } }
return {
  { name = 'european', scope = { european, { from = 'archive/2020', to = 'archive/2025' } },
    may_hold = function(store) return store.labels.area == 'eu' end },
  { name = 'others', scope = { prefix = 'customer/' }, except = european,
    may_hold = function(store) return store.labels.zone ~= 'fra' end },
}
