# The durable, versioned catalog of routes over a store with a history, and the routing engine that follows it.
add_layer(catalog USES base env mvcc
  FACE catalog.h delta.h engine.h ensure.h error.h hash.h journal.h record.h route.h snapshot.h table.h
       watcher.h
  SOURCES apply.c catalog.c delta.c engine.c ensure.c error.c hash.c journal.c pieces.c
          record.c route.c save.c snapshot.c table.c watcher.c
  TEST_USES sim_world uv
  TESTS route_test.c record_test.c catalog_test.c save_test.c engine_test.c apply_test.c
        delta_test.c journal_test.c ensure_test.c watcher_test.c engine_threads_test.c)
add_thread_tests(catalog.engine_threads_test)
