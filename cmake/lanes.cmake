# Targets for the lanes of scripts/test.sh that need only a part of the build.

# thread_tests: the unit tests that the thread sanitizer runs.
add_custom_target(thread_tests)

# Gives unit tests the label "threads", and adds their programs to the target thread_tests.
function(add_thread_tests)
  set_tests_properties(${ARGN} PROPERTIES LABELS "unit;threads")
  string(REPLACE "." "_" programs "${ARGN}")
  add_dependencies(thread_tests ${programs})
endfunction()

# Makes `target` depend on all programs and libraries in and below `directory`, except unit tests.
function(depend_on_all_but_unit_tests target directory)
  get_directory_property(candidates DIRECTORY ${directory} BUILDSYSTEM_TARGETS)
  foreach(candidate IN LISTS candidates)
    get_target_property(type ${candidate} TYPE)
    if(NOT type STREQUAL "UTILITY" AND NOT candidate MATCHES "_test$")
      add_dependencies(${target} ${candidate})
    endif()
  endforeach()
  get_directory_property(subdirectories DIRECTORY ${directory} SUBDIRECTORIES)
  foreach(subdirectory IN LISTS subdirectories)
    depend_on_all_but_unit_tests(${target} ${subdirectory})
  endforeach()
endfunction()
