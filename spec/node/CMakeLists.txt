# Clusters of real processes under faults (tests/faults/node-faults.sh). A sanitizer's runtime would have to come before the
# library that changes clock and disk: the product is tested as it is installed.
if(NOT FLOTILLA_SANITIZE)
  add_library(machine SHARED machine.c)
  target_link_libraries(machine PRIVATE ${CMAKE_DL_LIBS})
  # Its load keeps all cores busy.
  add_node_test(node.faults 70 ALONE COMMAND tests/faults/node-faults.sh
    ENV FAULTS_GROUPS=3 FLOTILLA_LIBRARY=$<TARGET_FILE:libflotilla>
        FLOTILLA_ASSERTION_LIBRARY=$<TARGET_FILE:libflotilla_assertion> MACHINE_LIBRARY=$<TARGET_FILE:machine>
        POWER_STORE=$<TARGET_FILE:power_store> HISTORY_CHECK=$<TARGET_FILE:history_check>)
endif()
