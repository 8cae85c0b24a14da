# FLOTILLA_SANITIZE: a list for -fsanitize (dev: address,undefined; tsan: thread). FLOTILLA_COVERAGE: gcov.
set(FLOTILLA_SANITIZE "" CACHE STRING "sanitizers to compile in, comma separated")
option(FLOTILLA_COVERAGE "compile with gcov counters" OFF)
option(FLOTILLA_FUZZ "build the libFuzzer targets (clang only)" OFF)
# lld links test programs several times faster. The product is linked the same way whether lld is installed or not.
find_program(LLD ld.lld)
if(LLD)
  set(FAST_LINKER -fuse-ld=lld -Wl,--threads=1) # the build already uses all cores
endif()
if(FLOTILLA_SANITIZE)
  add_compile_options(-fsanitize=${FLOTILLA_SANITIZE} -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${FLOTILLA_SANITIZE} ${FAST_LINKER})
  # The records of the sanitizers are full of pointers. At a fixed address they need no relocations.
  if(CMAKE_C_COMPILER_ID STREQUAL "GNU" AND FLOTILLA_SANITIZE MATCHES "address")
    string(APPEND CMAKE_EXE_LINKER_FLAGS " -no-pie -Wl,--build-id=none")
  endif()
  # An error of Lua unwinds C frames. Without this they would stay on the thread sanitizer's own stack.
  if(FLOTILLA_SANITIZE MATCHES "thread")
    add_compile_options($<$<COMPILE_LANGUAGE:C>:-fexceptions>)
  endif()
  # clang's check of pointer arithmetic also reports NULL + 0, which an empty `struct bytes` does everywhere and which
  # C2y (N3322) defines; gcc's, in the preset dev, checks the rest.
  if(CMAKE_C_COMPILER_ID STREQUAL "Clang" AND FLOTILLA_SANITIZE MATCHES "undefined")
    add_compile_options(-fno-sanitize=pointer-overflow)
  endif()
endif()
if(FLOTILLA_COVERAGE)
  add_compile_options(--coverage)
  add_link_options(--coverage)
endif()
if(FLOTILLA_FUZZ)
  add_compile_options(-fsanitize=fuzzer-no-link)
endif()
