-- No replica of the trades moves in business hours, and two at a time at night. Repairs do not wait.
return {
  scope = { prefix = 'trade/' },
  moves = function(_, context) return context.hour >= 8 and context.hour < 17 and 0 or 2 end,
}
