-- All keys of a tenant, tenant/NAME/..., stay in one region, so that its batches are atomic.
return {
  scope = { prefix = 'tenant/' },
  split_key = function(key) return key:match '^tenant/[^/]+/' end,
}
