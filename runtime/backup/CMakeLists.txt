# Backups: their rows, and the file that has them.
add_layer(backup USES base proto decode
  LINKS PkgConfig::libzstd
  FACE row.h row_sums.h file.h change.h
  SOURCES row.c row_sums.c index.c file.c change.c
  TESTS file_test.c row_sums_test.c)
