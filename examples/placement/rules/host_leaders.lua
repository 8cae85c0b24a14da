-- The stores of one host together lead at most two regions of the feed.
return { scope = { prefix = 'feed/' }, max_leaders = { host = 2 } }
