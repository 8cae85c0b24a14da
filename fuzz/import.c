/* Files for `flotilla kv load` (import/import.h). The rows do not depend on the pieces in which a file arrives. */
#include "fuzz.h"

#include "base/must.h"
#include "import/import.h"

static void keep_row(void *out, uint64_t number, struct bytes key, struct bytes value)
{
    FUZZ_CHECK(key.len > 0);
    must_printf(out, "%zu %zu %zu ", (size_t)number, key.len, value.len);
    must_append(out, key);
    must_append(out, value);
}

static void keep_note(void *out, const char *text)
{
    must_append(out, BYTES(text));
}

static struct buf read_in_pieces(struct bytes file, size_t piece)
{
    struct buf out = { 0 };
    bool is_table = import_detect(file, true) == IMPORT_CSV;
    struct import *im = import_new(&(struct import_options){
        .format = file.len % 2 == 0 && !is_table ? IMPORT_JSON : import_detect_named(file, true),
        .record = file.len % 5 == 0,
        .no_header = is_table && file.len % 4 == 0,
        .skip = file.len % 3,
        .row = keep_row,
        .note = keep_note,
        .user = &out });
    for (; file.len > piece; file = bytes_from(file.data + piece, file.len - piece))
        import_feed(im, bytes_from(file.data, piece), false);
    const struct import_error *error = import_feed(im, file, true);
    if (error != NULL)
        must_printf(&out, "%zu %s", (size_t)error->number, error->err.msg);
    import_free(im);
    return out;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct buf whole = read_in_pieces(bytes_from(data, len), len),
               pieces = read_in_pieces(bytes_from(data, len), 3);
    FUZZ_CHECK(bytes_equal(buf_bytes(&whole), buf_bytes(&pieces)));
    buf_free(&whole);
    buf_free(&pieces);
    return 0;
}
