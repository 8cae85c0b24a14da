# The engine interface with its two engines, and the store that uses it: write-ahead log, layout, commands.
add_layer(storage USES base model eventual txn backup env fields proto raft mvcc
  LINKS PkgConfig::rocksdb
  GROUPS apply changes damage store
  FACE changes/changes.h apply/apps.h apply/namespaces.h checksum.h damage/damage.h damage/waiting.h ident.h start_history.h engine/engine.h engine/engine_fault.h engine/engine_mem.h apply/command.h store/store.h store/retention.h disk_account.h log.h state.h rows.h data_files.h size.h backup.h history.h
  SOURCES engine/engine.c engine/engine_fault.c engine/engine_front.c engine/engine_mem.c engine/engine_rocks.c engine/engine_rocks_files.c engine/engine_rocks_scan.c engine/engine_rocks_options.c engine/engine_rocks_pace.c engine/engine_rocks_pause.c engine/engine_rocks_space.c engine/engine_rocks_stats.c engine/garbage.c engine/hidden.c engine/row_cache.c engine/row_tree.c engine/write_back.c engine/write_back_scan.c engine/mem_rows.c
          wal/wal_format.c wal/wal_batch.c wal/wal_segment.c wal/wal_read.c wal/wal_replay.c wal/wal.c start_history.c wal/watermark.c ident.c
          checksum.c disk_account.c layout.c apply/command.c apply/command_txn.c apply/session.c apply/sessions.c apply/results.c apply/namespaces.c system.c apply/progress.c apply/apply.c apply/apply_once.c apply/apply_steps.c apply/apply_clear.c apply/apps.c wal/wal_index.c store/unapplied.c
          store/store.c store/store_init.c store/store_recover.c store/store_records.c store/store_entries.c store/store_maintain.c store/store_relocate.c store/retention.c store/store_apply.c
          store/store_read.c store/store_skip.c store/stretches.c store/store_measure.c store/store_space.c store/store_erase.c range.c chunk.c rows.c data_files.c size.c backup.c history.c
          changes/changes.c changes/files.c changes/read.c
          damage/doubt.c damage/guard.c damage/holes.c damage/keep_rows.c damage/apply_holes.c damage/refusal.c damage/salvage.c damage/saved_metas.c damage/store_damage.c damage/waiting.c engine/engine_rocks_clone.c engine/mem_damage.c engine/mem_file.c
  TEST_USES sim_world uv
  TEST_LINKS storage_contract layer_storage_testing
  TESTS changes/changes_test.c start_history_test.c engine/engine_rocks_fault_test.c engine/engine_mem_test.c engine/engine_mem_threads_test.c engine/engine_rocks_test.c engine/engine_rocks_space_test.c engine/engine_rocks_room_test.c engine/engine_rocks_model_test.c engine/engine_rocks_damage_test.c engine/engine_rocks_clone_test.c engine/row_cache_test.c engine/write_back_test.c engine/engine_shortage_test.c
        wal/wal_format_test.c wal/wal_test.c checksum_test.c disk_account_test.c layout_test.c apply/namespaces_test.c apply/command_test.c apply/session_test.c apply/sessions_test.c apply/apps_test.c apply/apply_steps_test.c apply/results_test.c history_test.c store/stretches_test.c apply/progress_test.c wal/wal_index_test.c store/unapplied_test.c
        store/store_test.c store/store_regions_test.c store/store_trap_test.c store/retention_test.c store/store_state_test.c store/store_split_test.c rows_test.c data_files_test.c data_files_crash_test.c store/store_erase_test.c damage/holes_test.c damage/salvage_test.c damage/salvage_rocks_test.c backup_test.c system_test.c system_threads_test.c store/store_cas_test.c store/store_eventual_test.c store/store_crash_test.c store/store_durable_test.c store/store_fault_test.c store/store_shortage_test.c store/store_threads_test.c store/store_rocks_test.c)

# A store without a node, for the tests of this and other layers. Who links it sees its headers.
add_layer(storage_testing USES base model eventual txn backup env fields proto raft mvcc storage
  LINKS Threads::Threads
  FACE testing/solo.h testing/digest.h
  SOURCES testing/solo.c testing/digest.c)
target_include_directories(layer_storage_testing INTERFACE $<TARGET_PROPERTY:layer_storage_testing,FACES>)

# The tests that both engines must pass. Only test programs link them.
add_library(storage_contract STATIC testing/engine_contract.c testing/engine_contract_absent.c)
foreach(below storage base env mvcc)
  get_target_property(face layer_${below} FACES)
  target_include_directories(storage_contract PRIVATE ${face})
endforeach()
target_link_libraries(storage_contract PUBLIC layer_storage layer_test)

# The thread sanitizer runs with the memory engine: RocksDB is not built for it.
add_thread_tests(storage.engine_row_cache_test storage.engine_mem_threads_test storage.store_threads_test storage.system_threads_test)
add_long_tests(storage.data_files_crash_test)
add_long_system_tests(storage.engine_rocks_model_test storage.engine_rocks_space_test storage.engine_rocks_damage_test
                      storage.engine_rocks_room_test storage.salvage_rocks_test)
target_link_options(storage_engine_shortage_test PRIVATE LINKER:--wrap=rocksdb_delete_file_in_range_cf)
target_link_options(storage_engine_rocks_clone_test PRIVATE LINKER:--wrap=env_dir_sync)
