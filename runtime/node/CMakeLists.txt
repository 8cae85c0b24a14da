# A node: handlers over the region, metrics, HTTP, console, and the process around them.
add_layer(node USES base assert eventual env proto raft mvcc catalog storage net region pd script config tls uv
  LINKS PkgConfig::libmicrohttpd
  FACE main.h node.h console.h
  SOURCES access.c audit.c users.c users_copy.c ballast.c assertions.c assertion_append.c assertion_write.c assertion_query.c assertion_read.c assertion_reindex.c cores.c fan_out.c eventual.c eventual_function.c eventual_join.c eventual_merge.c eventual_read.c eventual_send.c eventual_stamp.c eventual_write.c
          backup.c backup_begin.c backup_cut.c backup_read.c restore.c
          hashed.c hashed_page.c hashed_scan.c hashed_write.c local_read.c sharding.c calls.c backend.c kv.c kv_route.c forward.c kv_scan.c kv_batch.c namespaces.c tso.c admin.c script_api.c script_assertions.c node_info.c
          pd_client.c stores_file.c cluster.c cluster_queries.c cluster_changes.c cluster_overview.c region_health.c readiness.c heat.c slow.c overview.c pd_service.c enroll.c login.c attempts.c init.c join.c key_commands.c run_operators.c routes.c reports.c recover_commands.c revoked.c store_check.c
          console.c metrics.c http.c http_assertions.c web.c web_alerts.c web_cluster.c web_decisions.c web_guard.c web_heat.c web_keys.c web_regions.c node.c main.c
  TEST_USES sim_world client
  TESTS access_test.c attempts_test.c assertion_read_test.c assertions_test.c ballast_test.c calls_test.c cluster_queries_test.c hashed_page_test.c join_test.c kv_test.c login_test.c namespaces_test.c
        node_sim_test.c node_uv_test.c recover_commands_test.c region_health_test.c web_test.c)
target_compile_definitions(layer_node PRIVATE FLOTILLA_VERSION="${PROJECT_VERSION}")
set_source_files_properties(calls_test.c kv_test.c PROPERTIES COMPILE_OPTIONS -Wno-missing-braces)
file(GLOB web_files RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}/web CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/web/*)
embed_files(layer_node web_files ${CMAKE_CURRENT_SOURCE_DIR}/web ${web_files})
