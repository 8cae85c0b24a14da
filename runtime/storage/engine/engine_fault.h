/* What an error of the engine means. RocksDB's C API gives only a text, and a store keeps that text in files across
 * restarts. One table reads it; no other code may search it. A text that the table does not know proves nothing. */
#pragma once

#include <stdint.h>

#include "base/err.h"

enum engine_fault_kind {
    FAULT_UNKNOWN,

    /* A file could not be read, which may pass. */
    FAULT_UNREADABLE,
    FAULT_FORBIDDEN, /* by its permissions */
    FAULT_MISSING,
    FAULT_SHORT, /* perhaps a copy that has not ended */

    /* A file was read, and is damaged. */
    FAULT_WRONG_BYTES,
    FAULT_WRONG_FOOTER, /* RocksDB does not say of which file */

    FAULT_NO_SPACE,
    FAULT_NO_RESOURCE, /* descriptors or memory */
    FAULT_FAILED_SYNC, /* the kernel may have dropped written data, even if the disk was only full */

    /* An ingestion was refused. */
    FAULT_NEEDS_COPY,
    FAULT_NEEDS_FLUSH,
};

struct engine_fault {
    enum engine_fault_kind kind;
    err_t code;         /* that the engine returns for this text of RocksDB */
    char file[32];      /* its name in the database's directory; the first of several. "": none */
    uint64_t data_file; /* the number of `file`; 0: it is no data file */
    uint64_t offset, length; /* of the read that has failed; 0 if unknown */
    bool may_pass_end;       /* that read may reach beyond the end of an intact file */
};

/* `error` may have other text before that of the engine. */
struct engine_fault engine_fault_of(const char *error);

static inline bool engine_proves_damage(const char *error)
{
    enum engine_fault_kind kind = engine_fault_of(error).kind;
    return kind == FAULT_WRONG_BYTES || kind == FAULT_WRONG_FOOTER;
}

/* Returns the number of the next NUMBER.sst in an error or a list, and advances past it. 0: there is none. */
uint64_t engine_next_data_file(const char **text);
bool engine_names_data_file(const char *text, uint64_t number);
