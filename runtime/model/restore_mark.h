/* What `flotilla restore` and the nodes both know. */
#pragma once

#include "base/buf.h"

/* `flotilla restore` sets this raw key in a namespace before it writes the rows, and deletes it at the end. While the
 * namespace "default" has the key, no backup can be made. Other namespaces that are being restored have the property
 * `restoring`, and backups leave them out. */
#define BACKUP_MARK "flotilla: this namespace is being restored"

/* A namespace with the property `restoring`, whose name is this and eight hexadecimal digits, is a *lock*. While it
 * exists, clients can use no key but BACKUP_MARK in the namespace that has these digits as its id. */
#define RESTORE_LOCK_PREFIX "restoring-into-"

/* Returns the id in the name of a lock; 0: it is no such name. */
static inline uint32_t restore_mark_locked_id(struct bytes name)
{
    const size_t digits_at = sizeof RESTORE_LOCK_PREFIX - 1;
    uint32_t id = 0;
    if (name.len != digits_at + 8 || !bytes_starts_with(name, BYTES(RESTORE_LOCK_PREFIX)))
        return 0;
    for (const uint8_t *c = name.data + digits_at; c < name.data + name.len; c++) {
        if ((*c < '0' || *c > '9') && (*c < 'a' || *c > 'f'))
            return 0;
        id = id << 4 | (uint32_t)(*c <= '9' ? *c - '0' : *c - 'a' + 10);
    }
    return id;
}
