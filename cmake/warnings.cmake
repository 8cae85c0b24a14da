# One set of warnings for every target. Asserts are promises and stay on in every build type.
add_compile_definitions(_GNU_SOURCE)
add_compile_options(-UNDEBUG) # also if it comes from CFLAGS, or from a project that has fetched this one
set(tested_GNU 16)
set(tested_Clang 22)
set(tested ${tested_${CMAKE_C_COMPILER_ID}})
string(REGEX MATCH "^[0-9]+" major "${CMAKE_C_COMPILER_VERSION}")
if(NOT tested OR major LESS tested)
  message(FATAL_ERROR "Flotilla needs GCC ${tested_GNU} or Clang ${tested_Clang}, or a later one, but ${CMAKE_C_COMPILER} is "
    "${CMAKE_C_COMPILER_ID} ${CMAKE_C_COMPILER_VERSION}. Put such a compiler first in PATH, and delete ${CMAKE_BINARY_DIR}.")
endif()
# Warnings are errors with these versions. A newer one, or the flags of another project, may cause warnings that nobody here
# has seen: it builds.
set(werror)
if(PROJECT_IS_TOP_LEVEL AND major EQUAL tested)
  set(werror -Werror)
endif()
add_compile_options(-Wall -Wextra -Wshadow ${werror} -Wstrict-prototypes -Wmissing-prototypes
                    -Wpointer-arith -Wcast-qual -Wwrite-strings -fno-strict-aliasing)
# Messages are cut to their buffers on purpose; gcc alone has this warning.
if(CMAKE_C_COMPILER_ID STREQUAL "GNU")
  add_compile_options(-Wno-format-truncation)
endif()
set(CMAKE_C_FLAGS_RELEASE "-O2 -g1") # enough for backtraces and profiles
# GCC fills and copies structs with `rep` instructions, which are slow to start. The C library is quicker.
if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  string(APPEND CMAKE_C_FLAGS_RELEASE " -mstringop-strategy=libcall")
endif()
# A fused multiplication and addition rounds once instead of twice. A seed of the simulators must give one result everywhere.
if(NOT CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
  add_compile_options(-ffp-contract=off)
endif()
set(CMAKE_C_FLAGS_RELWITHDEBINFO "-O2 -g")
# Line numbers are enough for the reports of sanitizers. For a debugger: cmake --preset dev -DFLOTILLA_DEBUG_FLAGS=-g
set(FLOTILLA_DEBUG_FLAGS "-O1 -g1" CACHE STRING "optimisation and debug information of the build type Debug")
set(CMAKE_C_FLAGS_DEBUG "${FLOTILLA_DEBUG_FLAGS} -fno-omit-frame-pointer")
