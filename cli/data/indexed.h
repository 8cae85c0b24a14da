/* The keys of a namespace that belong to tables with indexes (model/table_keys.h). A plain write of such a key would
 * leave the table's rows and indexes in disagreement. The stores refuse it too, but key by key, and only if the app is
 * strict (script/app_settings.h). */
#pragma once

#include "base/buf.h"
#include "cli.h"

#define BYPASS_INDEXES_OPTION                                                                      \
    {                                                                                              \
        "bypass-indexes", 0, NULL,                                                                 \
            "also write keys of tables with indexes; run app indexes --rebuild afterwards"         \
    }

/* Initialise it with {0}. */
struct indexed {
    bool is_read;
    struct buf *tables; /* their names */
    size_t count, cap;
};

/* Fails if the key belongs to such a table, unless --bypass-indexes is given. The first key that could belong to one
 * reads the namespace's tables, so those that are loaded afterwards do not count. */
MUST_USE err_t indexed_check(struct indexed *x, struct cli *cli, struct bytes key, struct err *e);
void indexed_free(struct indexed *x);

/* Like indexed_check(), for a command with one write. They print the error, and return the exit code. */
int indexed_guard_key(struct cli *cli, struct bytes key);
int indexed_guard_range(struct cli *cli, const struct flotilla_range *range);

/* If the row is the state of a table with indexes, appends it to `out` with `is_loaded` set, and returns true. The
 * indexes are then built again, because the rows and entries of a dump may be of different moments. */
bool indexed_mark_loaded(struct bytes key, struct bytes value, struct buf *out);

/* Returns the rest of a MessagePack map from the value of a field on; empty: it has no such field. */
struct bytes indexed_find_field(struct bytes in, const char *field);
