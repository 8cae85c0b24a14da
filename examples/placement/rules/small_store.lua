-- A store holds no more replicas than its flag says: flotilla store set 4 max_replicas=2
return { max_replicas = function(store) return store.flags.max_replicas end }
