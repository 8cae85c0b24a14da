/* What `flotilla restore` and the nodes both know. */
#pragma once

/* `flotilla restore` sets this raw key in a namespace before it writes the rows, and deletes it at the end. While the
 * namespace "default" has the key, no backup can be made. Other namespaces that are being restored have the property
 * `restoring`, and backups leave them out. */
#define BACKUP_MARK "flotilla: this namespace is being restored"

/* A namespace with the property `restoring`, whose name is this and eight hexadecimal digits, is a *lock*. While it
 * exists, clients can use no key but BACKUP_MARK in the namespace that has these digits as its id. */
#define RESTORE_LOCK_PREFIX "restoring-into-"
