# Eventual namespaces: their rows, which of two writes wins, and the writes that the cluster does not have yet.
add_layer(eventual USES base env fields
  FACE row.h merge_rows.h pending.h journal.h
  SOURCES row.c merge_rows.c pending.c journal.c
  TEST_USES sim_world
  TESTS row_test.c merge_rows_test.c pending_test.c journal_test.c)
