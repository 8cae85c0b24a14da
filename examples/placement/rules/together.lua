-- The regions of the accounts share their stores and their leader, so a scan or a transaction stays on one machine.
return { scope = { prefix = 'account/' }, together = true }
