-- Every store holds and leads an equal share of the namespace `events`, whatever else it has.
return { scope = { namespace = 'events' }, scatter = true }
