-- The queue has small regions, so that it spreads over the stores early. Sizes and times are written as in configs.
return {
  scope = { prefix = 'queue/' },
  split = { max_bytes = '64KiB' },
}
