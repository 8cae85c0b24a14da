# Rows from the files of other programs, for `flotilla kv load`.
add_layer(import USES base LINKS ${LIBCSV} FACE import.h SOURCES import.c csv.c json.c json_object.c seen.c totals.c TESTS import_test.c)
