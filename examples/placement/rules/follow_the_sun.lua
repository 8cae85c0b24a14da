-- The carts go where their shoppers are awake: the leader, and a second voter for quick writes. The third voter stays on
-- another continent.
return {
  scope = { prefix = 'cart/' },
  max_per = { area = 2 },
  lowest_latency = true,
}
