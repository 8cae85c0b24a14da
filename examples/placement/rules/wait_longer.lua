-- The archive is large, and copying it costs more than waiting: a store may be down for ten minutes.
return { scope = { prefix = 'archive/' }, max_down_ms = '10m' }
