-- No zone ever has two voters of a region. If a zone is lost, regions wait for it, or for a store in a new zone.
return { isolate = 'zone' }
