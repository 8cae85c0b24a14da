# Signed assertions: their bytes, ids, signatures, JSON, and keys of their rows. It knows nothing of clusters.
add_layer(assert USES base model
  LINKS m
  FACE assertion.h assertion_json.h assertion_key.h assertion_row.h
  SOURCES assertion.c assertion_json.c assertion_key.c assertion_row.c
  TEST_LINKS PkgConfig::jansson
  TESTS assertion_test.c assertion_json_test.c assertion_row_test.c)
