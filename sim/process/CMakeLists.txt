# Runs simulations in child processes. Uses no other layer.
add_layer(sim_process FACE process.h SOURCES process.c TEST_USES base TESTS process_test.c)
if(FLOTILLA_COVERAGE)
  target_compile_definitions(layer_sim_process PRIVATE FLOTILLA_COVERAGE)
endif()
