/* Moves changes (backup/change.h) for lua/repository in the folder above, whose native.lua describes the values. */
#pragma once

#include "base/value.h"
#include "cli.h"

/* Sends the request with this name, such as "ChangesPlan", and waits for its response. An error that may pass is
 * ERR_NOT_FOUND or ERR_UNAVAILABLE. Any other is printed, and sets `*code`. */
MUST_USE err_t changes_request(struct cli *cli, const char *name, const struct value *request,
                               struct value *ret, int *code, struct err *e);

/* Compresses and encrypts for a public key (sealed_recipient()), or the reverse. */
MUST_USE err_t changes_seal(struct bytes plain, struct bytes recipient, struct buf *ret,
                            struct err *e);
MUST_USE err_t changes_unseal(struct bytes box, struct bytes secret, struct buf *ret,
                              struct err *e);

/* Divides what a store has sent into `rows` and a list of `settings`. */
MUST_USE err_t changes_divide(struct bytes changes, struct value *ret, struct err *e);
/* Lists what has happened to the keys that `query` names. */
MUST_USE err_t changes_find(struct bytes changes, const struct value *query, struct value *ret,
                            struct err *e);
