# Rows from the files of other programs, for `flotilla kv load`.
find_library(LIBCSV csv REQUIRED) # it has no file for pkg-config
add_layer(import USES base LINKS ${LIBCSV} FACE import.h SOURCES import.c csv.c json.c TESTS import_test.c)
