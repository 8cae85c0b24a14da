-- Orders have two voters in Frankfurt, two in Amsterdam and one in Paris, so they survive the loss of any zone.
-- While a zone has too few stores, its voters are on other stores. They return afterwards.
return {
  scope = { prefix = 'orders/' },
  voters = 5,
  min_per = { zone = { fra = 2, ams = 2, par = 1 } },
}
