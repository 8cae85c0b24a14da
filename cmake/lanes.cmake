# Targets for the lanes of scripts/test.sh that need only a part of the build.

# thread_tests: the unit tests that the thread sanitizer runs.
add_custom_target(thread_tests)

# Gives unit tests the label "threads", and adds their programs to the target thread_tests.
function(add_thread_tests)
  set_tests_properties(${ARGN} PROPERTIES LABELS "unit;threads")
  string(REPLACE "." "_" programs "${ARGN}")
  add_dependencies(thread_tests ${programs})
endfunction()

# node_tests: what the lanes `system` and `sim` run.
add_custom_target(node_tests)

# For unit tests that simulate for long, which sanitizers make five times slower. The lane `sim` runs them in the release
# build, and the lane `long` with sanitizers.
function(add_long_tests)
  if(FLOTILLA_SANITIZE)
    set_tests_properties(${ARGN} PROPERTIES LABELS long TIMEOUT 300)
  else()
    set_tests_properties(${ARGN} PROPERTIES LABELS sim COST 10) # they start before the short specs
    if(NOT CMAKE_CROSSCOMPILING_EMULATOR) # which has a longer limit
      set_tests_properties(${ARGN} PROPERTIES TIMEOUT 2400)
    endif()
    string(REPLACE "." "_" programs "${ARGN}")
    add_dependencies(node_tests ${programs})
  endif()
endfunction()

# For long tests of RocksDB. Its threads decide their timing, so the lane `system` runs them instead of `sim`.
function(add_long_system_tests)
  add_long_tests(${ARGN})
  if(NOT FLOTILLA_SANITIZE)
    set_tests_properties(${ARGN} PROPERTIES LABELS system)
  endif()
endfunction()

# Makes `target` depend on all programs and libraries in and below `directory`, except unit tests and fuzz targets.
function(depend_on_all_but_unit_tests target directory)
  get_directory_property(candidates DIRECTORY ${directory} BUILDSYSTEM_TARGETS)
  foreach(candidate IN LISTS candidates)
    get_target_property(type ${candidate} TYPE)
    if(NOT type STREQUAL "UTILITY" AND NOT candidate MATCHES "_test$|^fuzz_")
      add_dependencies(${target} ${candidate})
    endif()
  endforeach()
  get_directory_property(subdirectories DIRECTORY ${directory} SUBDIRECTORIES)
  foreach(subdirectory IN LISTS subdirectories)
    depend_on_all_but_unit_tests(${target} ${subdirectory})
  endforeach()
endfunction()

# Adds a test with real processes (label "node"). It runs beside others, see tests/isolated.sh.
#
#   add_node_test(<name> <seconds> [ALONE] [HUGE_PAGES] [ENV <NAME=value>...] COMMAND <command>...)
#
# <seconds> is its usual duration: long tests start first. Its time limit is generous, because each wait in a test has
# a limit of its own. ALONE: no other test and no build runs meanwhile.
#
# Short-lived processes spend a tenth of their time on clearing huge pages. So these are off, except in tests that measure
# time (ALONE) or memory (HUGE_PAGES).
function(add_node_test name seconds)
  cmake_parse_arguments(T "ALONE;HUGE_PAGES" "" "ENV;COMMAND" ${ARGN})
  if(NOT T_ALONE AND NOT T_HUGE_PAGES)
    list(APPEND T_ENV MALLOC_CONF=thp:default)
  endif()
  add_test(NAME ${name} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR}
           COMMAND ${PROJECT_SOURCE_DIR}/tests/isolated.sh env FLOTILLA=$<TARGET_FILE:flotilla> ${T_ENV} ${T_COMMAND})
  math(EXPR limit "300 + 6 * ${seconds}")
  set_tests_properties(${name} PROPERTIES LABELS node COST ${seconds} TIMEOUT ${limit} RUN_SERIAL ${T_ALONE}
                       SKIP_RETURN_CODE 77)
  if(T_ALONE)
    set_property(TEST ${name} APPEND PROPERTY LABELS alone)
  endif()
endfunction()

# Adds a test that only computes, and would take too long with sanitizers (label "sim").
#
#   add_sim_test(<name> <seconds> <command>...)
function(add_sim_test name seconds)
  if(NOT FLOTILLA_SANITIZE)
    add_test(NAME ${name} COMMAND ${ARGN} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
    set_tests_properties(${name} PROPERTIES LABELS sim COST ${seconds} TIMEOUT 2400 SKIP_RETURN_CODE 77
                         ENVIRONMENT "FLOTILLA=$<TARGET_FILE:flotilla>;FLOTILLA_BUILD=${PROJECT_BINARY_DIR}")
  endif()
endfunction()
