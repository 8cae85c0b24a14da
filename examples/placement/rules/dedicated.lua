-- One tenant has stores of its own, with the label tenant=vip. They hold nothing else.
return {
  scope = { prefix = 'vip/' },
  may_hold = function(store) return store.labels.tenant == 'vip' end,
  exclusive = true,
}
