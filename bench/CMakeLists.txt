# Benchmarks against comparable systems (make bench; docs/benchmarks.md). Only the release build gives valid results.
add_executable(storage_bench programs/storage_bench.c programs/storage_ours.c programs/storage_rocks.c)
foreach(below base model env raft storage uv)
  get_target_property(face layer_${below} FACES)
  target_include_directories(storage_bench PRIVATE ${face})
endforeach()
target_link_libraries(storage_bench PRIVATE layer_storage layer_uv PkgConfig::rocksdb Threads::Threads)

add_executable(env_echo programs/env_echo.c)
foreach(below base env uv)
  get_target_property(face layer_${below} FACES)
  target_include_directories(env_echo PRIVATE ${face})
endforeach()
target_link_libraries(env_echo PRIVATE layer_uv PkgConfig::libuv Threads::Threads)

# Load generator that uses libflotilla. bench/run.sh compares it with redis-benchmark.
add_executable(loadgen programs/loadgen.c programs/latencies.c)
get_target_property(face layer_client FACES)
target_include_directories(loadgen PRIVATE ${face})
target_link_libraries(loadgen PRIVATE layer_client m)

# Calls of procedures, in Flotilla and in its peers, for bench/procedures.sh.
add_executable(callgen programs/callgen.c programs/callgen_flotilla.c programs/callgen_peers.c programs/latencies.c)
get_target_property(face layer_client FACES)
target_include_directories(callgen PRIVATE ${face})
target_link_libraries(callgen PRIVATE layer_client m)

# Keys that expire together, for bench/background.sh.
add_executable(expiry_bench programs/expiry_bench.c)
get_target_property(face layer_client FACES)
target_include_directories(expiry_bench PRIVATE ${face})
target_link_libraries(expiry_bench PRIVATE layer_client)

# Opens TLS connections at a fixed rate, for bench/tls.sh.
add_executable(handshakes programs/handshakes.c programs/latencies.c)
foreach(below base env net tls uv)
  get_target_property(face layer_${below} FACES)
  target_include_directories(handshakes PRIVATE ${face})
endforeach()
target_link_libraries(handshakes PRIVATE layer_net layer_tls layer_uv)

add_executable(net_floor programs/net_floor.c)
foreach(below base env net uv)
  get_target_property(face layer_${below} FACES)
  target_include_directories(net_floor PRIVATE ${face})
endforeach()
target_link_libraries(net_floor PRIVATE layer_net layer_uv)

add_executable(script_bench programs/script_bench.c)
foreach(below base model sharing env pd script uv)
  get_target_property(face layer_${below} FACES)
  target_include_directories(script_bench PRIVATE ${face})
endforeach()
target_link_libraries(script_bench PRIVATE layer_script layer_uv)

# The Raft core alone, in memory.
add_executable(raft_core programs/raft_core.c)
foreach(below base raft)
  get_target_property(face layer_${below} FACES)
  target_include_directories(raft_core PRIVATE ${face})
endforeach()
target_link_libraries(raft_core PRIVATE layer_raft)

# The route catalog and its routing engine, in memory.
add_executable(route_bench programs/route_bench.c)
foreach(below base env mvcc catalog uv)
  get_target_property(face layer_${below} FACES)
  target_include_directories(route_bench PRIVATE ${face})
endforeach()
target_link_libraries(route_bench PRIVATE layer_catalog layer_uv Threads::Threads)

# Moving a region's rows on RocksDB while another region applies entries.
add_executable(rows_bench programs/rows_bench.c)
foreach(below base model env raft storage uv)
  get_target_property(face layer_${below} FACES)
  target_include_directories(rows_bench PRIVATE ${face})
endforeach()
target_link_libraries(rows_bench PRIVATE layer_storage layer_uv Threads::Threads)

# The placement driver of a large cluster, in memory.
add_executable(pd_bench programs/pd_bench.c ../runtime/node/monitoring/region_health.c)
target_include_directories(pd_bench PRIVATE ../runtime/node/monitoring)
foreach(below base model sharing env raft mvcc catalog storage region pd script sim_world)
  get_target_property(face layer_${below} FACES)
  target_include_directories(pd_bench PRIVATE ${face})
endforeach()
target_link_libraries(pd_bench PRIVATE layer_script layer_pd layer_sim_world)
if(NOT FLOTILLA_SANITIZE) # the allocator of a node: that of the C library has long pauses of its own
  target_link_libraries(pd_bench PRIVATE PkgConfig::jemalloc)
endif()

# Recording a day of load.
add_executable(day_bench programs/day_bench.c)
target_include_directories(day_bench PRIVATE $<TARGET_PROPERTY:pd_bench,INCLUDE_DIRECTORIES>)
target_link_libraries(day_bench PRIVATE layer_node)

# Signed assertions, compared with signature checks alone.
add_executable(assertion_bench programs/assertion_bench.c)
foreach(below base model assert client)
  get_target_property(face layer_${below} FACES)
  target_include_directories(assertion_bench PRIVATE ${face})
endforeach()
target_link_libraries(assertion_bench PRIVATE layer_assert layer_client Threads::Threads)

# The size of a stopped node's rows, and of their files after a compaction.
add_executable(live_bytes programs/live_bytes.c)
target_link_libraries(live_bytes PRIVATE PkgConfig::rocksdb)
