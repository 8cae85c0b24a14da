-- When a store is lost, the orders get their third replica back before the other keys.
return { scope = { prefix = 'order/' }, repair_first = true }
