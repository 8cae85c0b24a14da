# A store with real power cuts and failing syncs (tests/power/powercut.sh, tests/power/fsyncgate.sh).
add_executable(power_store power_store.c)
foreach(below base model env raft storage uv)
  get_target_property(face layer_${below} FACES)
  target_include_directories(power_store PRIVATE ${face})
endforeach()
target_link_libraries(power_store PRIVATE layer_storage_testing layer_uv Threads::Threads)

add_library(sync_fails SHARED sync_fails.c)
target_link_libraries(sync_fails PRIVATE ${CMAKE_DL_LIBS})

foreach(script powercut fsyncgate)
  add_node_test(power.${script} 5 COMMAND tests/power/${script}.sh
                ENV POWER_STORE=$<TARGET_FILE:power_store> SYNC_FAILS=$<TARGET_FILE:sync_fails>)
endforeach()
