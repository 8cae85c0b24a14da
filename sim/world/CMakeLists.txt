# Simulated machines. Uses only base and env, so the tests of every layer may use it.
add_layer(sim_world USES base env
  FACE world.h disk.h marks.h
  SOURCES sim.c world.c lane.c net.c stream.c file.c disk.c disk_data.c disk_pages.c disk_crash.c
    disk_fault.c marks.c
  TEST_USES env_contract
  TESTS disk_test.c world_test.c)
