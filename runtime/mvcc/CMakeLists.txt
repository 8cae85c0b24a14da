# Rows with their history: the interface, batches as bytes, and the state that a log drives.
add_layer(mvcc USES base
  FACE mvcc.h history.h
  SOURCES batch_codec.c history.c
  TESTS history_test.c)
