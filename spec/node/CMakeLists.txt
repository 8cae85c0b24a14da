# Clusters of real processes under faults (tests/node-faults.sh). A sanitizer's runtime would have to come before the
# library that changes clock and disk: the product is tested as it is installed.
if(NOT FLOTILLA_SANITIZE)
  add_library(machine SHARED machine.c)
  target_link_libraries(machine PRIVATE ${CMAKE_DL_LIBS})
  add_test(NAME node.faults COMMAND ${CMAKE_SOURCE_DIR}/tests/node-faults.sh)
  set(env FLOTILLA=$<TARGET_FILE:flotilla> FLOTILLA_LIBRARY=$<TARGET_FILE:libflotilla>
          FLOTILLA_ASSERTION_LIBRARY=$<TARGET_FILE:libflotilla_assertion> MACHINE_LIBRARY=$<TARGET_FILE:machine>
          POWER_STORE=$<TARGET_FILE:power_store> HISTORY_CHECK=$<TARGET_FILE:history_check>)
  set_tests_properties(node.faults PROPERTIES LABELS "node;data" TIMEOUT 420 RUN_SERIAL ON ENVIRONMENT "${env}")
endif()
