/* For tests: stands in for the region layer, so that a store works without network or consensus. The store has the only
 * replica of region 1, so a synced entry is committed.
 *
 *   commands -> storage_sync -> storage_apply_run      as in a node: the next entry is synced while one is applied
 *
 * All calls block; any thread. A write that returns an error has changed nothing, unless the store has failed. */
#pragma once

#include "storage/store.h"

enum { SOLO_VOTE = 1 }; /* in the hard state: the replica votes for itself */

/* Like storage_open(), and applies the entries that the engine has lost. `replayed` gets their number; NULL is
 * allowed. */
MUST_USE err_t solo_open(struct env *env, const struct storage_config *config, struct storage **ret,
                         uint64_t *replayed, struct err *e);
/* Like storage_maintain(), and releases the entries that are applied durably. */
MUST_USE err_t solo_maintain(struct storage *store, struct err *e);
/* Writes the commands as one entry, and returns the code of the first one that fails. `result` gets the result of that
 * command, or else of the last one. The caller frees it; NULL is allowed. */
MUST_USE err_t solo_write(struct storage *store, const struct command *commands, uint16_t count,
                          struct storage_result *result, struct err *e);

/* ---- solo_write() for one command ---- */

MUST_USE err_t storage_put_raw(struct storage *store, uint32_t ns, struct bytes key,
                               struct bytes value, struct err *e);
MUST_USE err_t storage_delete_raw(struct storage *store, uint32_t ns, struct bytes key,
                                  struct err *e);

/* Compare and swap. `expected` 0 means: the key must not exist. ERR_OK: `result->version` is the new version.
 * ERR_CONFLICT: `result->version` is the current version; with `want_current`, `result->value` is the current value.
 * The caller frees `result`. */
MUST_USE err_t storage_cas(struct storage *store, uint32_t ns, struct bytes key, uint64_t expected,
                           struct bytes value, bool want_current, struct storage_result *result,
                           struct err *e);
/* Deletes a versioned key; with `conditional`, only if it has version `expected`. `result` is as for storage_cas(). */
MUST_USE err_t storage_delete_cas(struct storage *store, uint32_t ns, struct bytes key,
                                  bool conditional, uint64_t expected,
                                  struct storage_result *result, struct err *e);
/* Creates a namespace; `id` comes from storage_namespace_next(). ERR_ALREADY_EXISTS: the id or the
 * name is taken. */
MUST_USE err_t storage_create_namespace(struct storage *store, uint32_t id, struct bytes name,
                                        struct bytes mode, struct err *e);
