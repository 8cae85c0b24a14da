-- Each app has one leader for all its keys, and the apps are spread over the stores.
return {
  { name = 'shop', scope = { namespace = 'shop' }, together = true },
  { name = 'books', scope = { namespace = 'books' }, together = true },
  { name = 'mail', scope = { namespace = 'mail' }, together = true },
}
