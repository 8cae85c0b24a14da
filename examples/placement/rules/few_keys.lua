-- Tags are tiny, so a region of them is slow to scan long before it is large. Raise the limit for real data.
return { scope = { prefix = 'tag/' }, split = { max_keys = 500 } }
