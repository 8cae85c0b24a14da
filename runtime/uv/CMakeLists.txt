# Implements env for a real machine: libuv, threads, files. No other layer of a node includes <uv.h>.
add_layer(uv USES base env
  LINKS PkgConfig::libuv Threads::Threads
  FACE world.h adopt.h output.h
  SOURCES world.c adopt.c lane.c pace.c lock.c stream.c listen.c connect.c resolve.c file.c dir.c output.c
  TEST_USES env_contract
  TESTS world_test.c pace_test.c file_test.c output_test.c)
