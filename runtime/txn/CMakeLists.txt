# Namespaces of the mode txn: their rows, and the steps that change them.
add_layer(txn USES base model
  FACE row.h step.h change.h batch.h hints.h draft.h draft_trace.h limits.h span.h
  SOURCES row.c step.c batch.c hints.c apply.c draft.c draft_read.c draft_attempt.c draft_trace.c limits.c table.c
  TESTS draft_test.c hints_test.c)
