# Simulated clusters for Lua: `require 'flotilla.sim'` (README.md). The module contains nodes, simulation and scripts, and needs no other file.
add_library(simcore MODULE module.c load.c values.c)
include(GNUInstallDirs)
get_target_property(sight layer_sim_cluster INCLUDE_DIRECTORIES)
get_target_property(script_face layer_script FACES)
get_target_property(cluster_face layer_sim_cluster FACES)
target_include_directories(simcore PRIVATE ${sight} ${script_face} ${cluster_face})
target_link_libraries(simcore PRIVATE layer_sim_cluster layer_node layer_script PkgConfig::luajit m)
target_link_options(simcore PRIVATE -Wl,--exclude-libs,ALL -Wl,--as-needed)
set(modules ${CMAKE_BINARY_DIR}/lua)
set_target_properties(simcore PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY ${modules}/flotilla)
file(MAKE_DIRECTORY ${modules}/flotilla)
file(CREATE_LINK ${CMAKE_CURRENT_SOURCE_DIR}/sim.lua ${modules}/flotilla/sim.lua SYMBOLIC)
file(CREATE_LINK ${CMAKE_CURRENT_SOURCE_DIR}/sim ${modules}/flotilla/sim SYMBOLIC)
install(TARGETS simcore LIBRARY DESTINATION lib/lua/5.1/flotilla COMPONENT server) # LuaJIT looks here on every distribution
install(FILES sim.lua DESTINATION ${CMAKE_INSTALL_DATADIR}/lua/5.1/flotilla COMPONENT server)
install(DIRECTORY sim DESTINATION ${CMAKE_INSTALL_DATADIR}/lua/5.1/flotilla COMPONENT server)

# Specs of policies on simulated clusters (spec/sim). With a sanitizer, its runtime must be loaded before luajit.
find_program(BUSTED busted)
if(BUSTED AND (NOT FLOTILLA_SANITIZE OR (CMAKE_C_COMPILER_ID STREQUAL "GNU" AND FLOTILLA_SANITIZE MATCHES "address")))
  add_test(NAME spec.sim COMMAND ${BUSTED} --run=sim WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
  set(env "FLOTILLA_BUILD=${CMAKE_BINARY_DIR}")
  if(FLOTILLA_SANITIZE)
    execute_process(COMMAND ${CMAKE_C_COMPILER} -print-file-name=libasan.so
      OUTPUT_VARIABLE asan OUTPUT_STRIP_TRAILING_WHITESPACE)
    list(APPEND env "LD_PRELOAD=${asan}" "ASAN_OPTIONS=detect_leaks=0")
  endif()
  set_tests_properties(spec.sim PROPERTIES LABELS spec TIMEOUT 600 ENVIRONMENT "${env}")
endif()

if(NOT FLOTILLA_SANITIZE)
  add_test(NAME node.released_specs COMMAND ${CMAKE_SOURCE_DIR}/tests/released_specs.sh)
  set_tests_properties(node.released_specs PROPERTIES LABELS node TIMEOUT 300 SKIP_RETURN_CODE 77
                       ENVIRONMENT "FLOTILLA=$<TARGET_FILE:flotilla>")
  add_test(NAME node.policy_examples COMMAND flotilla policy test ${CMAKE_SOURCE_DIR}/examples/placement)
  add_test(NAME node.policy_tutorial COMMAND ${CMAKE_SOURCE_DIR}/tests/policy_tutorial.sh)
  set_tests_properties(node.policy_examples node.policy_tutorial PROPERTIES LABELS node TIMEOUT 300
                       ENVIRONMENT "FLOTILLA=$<TARGET_FILE:flotilla>")
endif()
