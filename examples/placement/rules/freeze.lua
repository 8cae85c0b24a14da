-- The regions of last year's invoices stay as they are and where they are. Lost replicas are still replaced.
return {
  scope = { from = 'invoice/2025', to = 'invoice/2026' },
  split = false,
  merge = false,
  balance = false,
}
