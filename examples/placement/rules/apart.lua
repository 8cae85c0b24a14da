-- Long scans of the reports should not slow down the checkout.
return {
  { name = 'checkout', scope = { prefix = 'checkout/' } },
  { name = 'reports', scope = { prefix = 'report/' }, apart_from = 'checkout' },
}
