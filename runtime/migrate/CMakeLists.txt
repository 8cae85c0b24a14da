# What a node does about data and programs from below the floor of the cluster version.
add_layer(migrate USES base model sharing env raft mvcc catalog storage region pd
  FACE migrate.h
  SOURCES migrate.c permissions.c
  TEST_USES sim_world storage_testing
  TESTS migrate_test.c)
