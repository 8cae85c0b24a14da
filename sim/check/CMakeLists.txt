# Checks whether client histories are linearizable. Uses only base, so simulations and real processes can record histories.
add_layer(sim_check USES base
  FACE history.h linear.h serial.h unchecked.h writes.h
  SOURCES texts.c history.c history_json.c model.c memo.c search.c explain.c linear.c serial.c unchecked.c writes.c
  TEST_LINKS PkgConfig::jansson
  TESTS history_test.c search_test.c linear_test.c serial_test.c unchecked_test.c writes_test.c)
add_executable(history_check main.c)
foreach(layer base sim_check)
  get_target_property(face layer_${layer} FACES)
  target_include_directories(history_check PRIVATE ${face})
endforeach()
target_link_libraries(history_check PRIVATE layer_sim_check)
add_test(NAME sim_check.cli_test COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/cli_test.sh $<TARGET_FILE:history_check>)
set_tests_properties(sim_check.cli_test PROPERTIES LABELS unit TIMEOUT 120)
