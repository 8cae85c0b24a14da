/* The format in which the rows of a region travel between stores.
 *
 *   chunk   row row row ...       row   | family u8 | key length varint | value length varint | key | value |
 *
 * Family numbers are those of enum engine_family. Chunks may be concatenated. */
#pragma once

#include "storage/engine.h"

struct row {
    enum engine_family family;
    struct bytes key, value;
};

size_t chunk_row_size(const struct row *row);
MUST_USE err_t chunk_put_row(struct buf *out, const struct row *row); /* ERR_NOMEM */
/* Takes the next row, which points into `in`. Returns false if there is none, or it is malformed. */
bool chunk_take_row(struct bytes *in, struct row *ret);
