-- The sale is from 17:30 to 18:00 UTC. From 17:00 until it ends, its keys are in eight regions. Later they may merge.
return {
  scope = { prefix = 'sale/' },
  split_at = function(_, context)
    local boundaries = {}
    for digit = 1, context.hour >= 17 and context.hour < 18 and 7 or 0 do boundaries[digit] = 'sale/' .. digit end
    return boundaries
  end,
}
