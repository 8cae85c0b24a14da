# Checks the state of simulated stores. It is the only layer that sees the private headers of others.
add_layer(sim_invariants USES base model sharing env fields eventual backup raft mvcc txn storage region sim_world
  FACE invariants.h
  SOURCES invariants.c model.c store.c batches.c replicas.c rows.c leases.c rounds.c changes.c healing.c)
foreach(layer runtime/storage runtime/region runtime/raft sim/world)
  target_include_directories(layer_sim_invariants PRIVATE ${PROJECT_SOURCE_DIR}/${layer})
endforeach()
