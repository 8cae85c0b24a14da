# The engine interface with its two engines, and the store that uses it: write-ahead log, layout, commands.
add_layer(storage USES base eventual txn backup env fields proto raft mvcc
  LINKS PkgConfig::rocksdb
  FACE apps.h checksum.h damage.h ident.h start_history.h engine/engine.h engine/engine_mem.h command.h store.h log.h state.h rows.h data_files.h size.h backup.h history.h
  SOURCES engine/engine.c engine/engine_front.c engine/engine_mem.c engine/engine_rocks.c engine/engine_rocks_files.c engine/engine_rocks_scan.c engine/engine_rocks_options.c engine/engine_rocks_pace.c engine/engine_rocks_space.c engine/garbage.c engine/hidden.c engine/row_cache.c engine/row_tree.c engine/write_back.c engine/write_back_scan.c engine/mem_rows.c
          wal/wal_format.c wal/wal_batch.c wal/wal_segment.c wal/wal_read.c wal/wal_replay.c wal/wal.c start_history.c wal/watermark.c ident.c
          checksum.c layout.c command.c command_txn.c session.c sessions.c results.c namespaces.c system.c progress.c apply.c apply_once.c apply_steps.c apply_clear.c apps.c wal/wal_index.c unapplied.c
          store.c store_init.c store_recover.c store_records.c store_entries.c store_maintain.c store_relocate.c store_apply.c
          store_read.c store_skip.c stretches.c store_measure.c store_space.c store_erase.c range.c chunk.c rows.c data_files.c size.c backup.c history.c
          guard.c holes.c apply_holes.c salvage.c saved_metas.c store_damage.c engine/engine_rocks_clone.c engine/mem_damage.c engine/mem_file.c
  TEST_USES sim_world uv
  TEST_LINKS storage_contract layer_storage_testing
  TESTS start_history_test.c engine/engine_mem_test.c engine/engine_mem_threads_test.c engine/engine_rocks_test.c engine/engine_rocks_space_test.c engine/engine_rocks_model_test.c engine/engine_rocks_damage_test.c engine/row_cache_test.c engine/write_back_test.c engine/engine_shortage_test.c
        wal/wal_format_test.c wal/wal_test.c checksum_test.c layout_test.c namespaces_test.c command_test.c session_test.c sessions_test.c apps_test.c apply_steps_test.c results_test.c history_test.c stretches_test.c progress_test.c wal/wal_index_test.c unapplied_test.c
        store_test.c store_regions_test.c store_trap_test.c store_state_test.c store_split_test.c store_old_test.c rows_test.c data_files_test.c data_files_crash_test.c store_erase_test.c holes_test.c salvage_test.c salvage_rocks_test.c backup_test.c system_test.c system_threads_test.c store_cas_test.c store_eventual_test.c store_crash_test.c store_fault_test.c store_shortage_test.c store_threads_test.c store_rocks_test.c)

# A store without a node, for the tests of this and other layers. Who links it sees its headers.
add_layer(storage_testing USES base eventual txn backup env fields proto raft mvcc storage
  LINKS Threads::Threads
  FACE testing/solo.h testing/digest.h
  SOURCES testing/solo.c testing/digest.c)
target_include_directories(layer_storage_testing INTERFACE $<TARGET_PROPERTY:layer_storage_testing,FACES>)

# The tests that both engines must pass. Only test programs link them.
add_library(storage_contract STATIC testing/engine_contract.c)
foreach(below storage base env mvcc)
  get_target_property(face layer_${below} FACES)
  target_include_directories(storage_contract PRIVATE ${face})
endforeach()
target_link_libraries(storage_contract PUBLIC layer_storage layer_test)

# The thread sanitizer runs with the memory engine: RocksDB is not built for it.
add_thread_tests(storage.engine_row_cache_test storage.engine_mem_threads_test storage.store_threads_test storage.system_threads_test)
add_long_tests(storage.data_files_crash_test)
add_long_system_tests(storage.engine_rocks_model_test storage.engine_rocks_space_test storage.engine_rocks_damage_test
                      storage.salvage_rocks_test)
target_link_options(storage_engine_shortage_test PRIVATE LINKER:--wrap=rocksdb_delete_file_in_range_cf)
