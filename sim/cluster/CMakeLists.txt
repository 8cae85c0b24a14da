# Complete nodes in virtual time: machines, clients, faults, verdicts. Uses node and everything below it.
add_layer(sim_cluster USES assert backup recover base env fields proto decode net client raft mvcc catalog txn storage region pd config node sim_world sim_check sim_process sim_txn sim_storm
  FACE caller.h disaster.h side.h seeds.h run.h nemesis.h admin.h replicas.h workload.h cluster.h client.h values.h
  SOURCES client.c library.c message.c cluster.c workload.c record.c oracle.c admin.c nemesis.c nemesis_kinds.c replicas.c run.c seeds.c
          bank.c caller.c command.c disaster.c disaster_rows.c rule_model.c values.c
          side.c side_apps.c side_lua.c side_assertions.c side_backup.c side_batches.c side_calls.c side_changes.c side_cut.c side_drops.c side_edges.c side_eventual.c side_http.c side_library.c side_links.c side_policy.c side_redis.c side_rules.c side_settings.c side_solo.c side_sweeps.c side_txn.c side_users.c side_waits.c
          side_tours.c tour_assertions.c tour_keys.c tour_txn.c
  LINKS PkgConfig::luajit
  TEST_USES eventual script storage_testing
  TESTS addresses_test.c apps_test.c assertions_load_test.c assertions_memory_test.c assertions_refusal_test.c assertions_shards_test.c assertions_test.c backup_confirm_test.c damage_test.c backup_test.c callers_test.c calls_test.c catch_up_test.c codecs_test.c day_test.c downloads_test.c drop_test.c eventual_clock_test.c eventual_load_test.c eventual_read_test.c eventual_test.c failover_test.c founding_test.c functions_test.c handover_test.c hashed_growth_test.c hashed_repeats_test.c hashed_test.c history_test.c hung_disk_test.c loads_test.c local_reads_test.c merge_test.c placement_test.c policy_test.c queries_test.c recover_drop_test.c redis_calls_test.c region_check_test.c replies_test.c reverse_test.c run_test.c seeds_test.c slots_growth_test.c slow_link_test.c tso_test.c txn_outage_test.c txn_test.c versions_test.c waiters_test.c watch_test.c)
file(GLOB_RECURSE lua_loads RELATIVE ${CMAKE_SOURCE_DIR} CONFIGURE_DEPENDS ${CMAKE_SOURCE_DIR}/sim/redis/*.lua
  ${CMAKE_SOURCE_DIR}/sim/apps/*.lua)
embed_files(layer_sim_cluster side_lua_files ${CMAKE_SOURCE_DIR} ${lua_loads} client/lua/flotilla/msgpack.lua lua/app/keys.lua)
target_link_options(sim_cluster_codecs_test PRIVATE -Wl,--wrap=net_peers_call)
# loads_test is not among them, so that make test has the random workload with sanitizers.
foreach(subject assertions assertions_load backup eventual eventual_load eventual_read hashed merge placement policy queries
                redis_calls run seeds slow_link txn)
  add_long_tests(sim_cluster.${subject}_test)
endforeach()
set_tests_properties(sim_cluster.run_test sim_cluster.loads_test PROPERTIES TIMEOUT 900) # only a hang may reach it, not a busy machine
set_tests_properties(sim_cluster.run_test sim_cluster.loads_test sim_cluster.seeds_test PROPERTIES COST 60) # long tests start first
foreach(subject apps assertions assertions_memory eventual_read hashed_repeats) # testing/no_relays.inc
  target_link_options(sim_cluster_${subject}_test PRIVATE -Wl,--wrap=net_peers_open)
endforeach()
target_link_options(sim_cluster_txn_test PRIVATE -Wl,--wrap=region_propose)
target_link_options(sim_cluster_history_test PRIVATE -Wl,--wrap=region_propose)
target_link_options(sim_cluster_local_reads_test PRIVATE -Wl,--wrap=region_propose)
target_link_options(sim_cluster_replies_test PRIVATE -Wl,--wrap=region_propose,--wrap=node_calls_ask)
target_link_options(sim_cluster_downloads_test PRIVATE -Wl,--wrap=region_propose,--wrap=procedure_handle_download)
target_link_options(sim_cluster_txn_outage_test PRIVATE -Wl,--wrap=region_propose)
target_link_options(sim_cluster_waiters_test PRIVATE -Wl,--wrap=region_propose)
target_link_options(sim_cluster_calls_test PRIVATE -Wl,--wrap=region_propose,--wrap=storage_scan)
target_link_options(sim_cluster_redis_calls_test PRIVATE -Wl,--wrap=region_propose,--wrap=script_app_call,--wrap=txn_reserve)
target_link_options(sim_cluster_functions_test PRIVATE -Wl,--wrap=storage_app_since)
target_link_options(sim_cluster_apps_test PRIVATE -Wl,--wrap=node_cluster_run,--wrap=node_reports_store
  -Wl,--wrap=storage_app_since,--wrap=pd_revisions_add)
