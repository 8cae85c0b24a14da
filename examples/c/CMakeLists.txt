# A project of its own: builds the examples from an installed libflotilla.
#
#   cmake -B build -DCMAKE_PREFIX_PATH=/usr/local && cmake --build build
cmake_minimum_required(VERSION 4.4)
project(flotilla_examples LANGUAGES C)
set(CMAKE_C_STANDARD 11)
find_package(flotilla 0.1 REQUIRED)
foreach(example quickstart counter bulk_load)
  add_executable(${example} ${example}.c)
  target_link_libraries(${example} PRIVATE flotilla::flotilla)
endforeach()
foreach(example agent auditor)
  add_executable(${example} ${example}.c)
  target_link_libraries(${example} PRIVATE flotilla::flotilla_assertion)
endforeach()
if(flotilla_uv_FOUND) # libuv is here
  add_executable(event_loop event_loop.c)
  target_link_libraries(event_loop PRIVATE flotilla::flotilla_uv)
endif()
