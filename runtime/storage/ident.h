/* The file IDENT identifies a store's directory. storage_init() writes it last: a directory with it is a complete
 * store.
 *
 *   flotilla store
 *   format 1
 *   min_reader 2                      programs with a lower STORAGE_VERSION must not open the store
 *   cluster 00112233445566778899aabbccddeeff
 *   store 1
 *   incarnation 0123456789abcdef      random; distinguishes the store from an earlier one with the same number
 *   crc32c 01234567                   of all lines above
 *
 * It is text, so that people can read it. To validate the file, ident_read() parses the values and prints them again:
 * the result must equal the file, including the checksum. It skips this check if the store needs a newer program. */
#pragma once

#include "storage/store.h"

enum { IDENT_FORMAT = 1 };

MUST_USE err_t ident_write(struct env *env, const char *path, const struct storage_ident *ident,
                           struct err *e);
/* Reads the file IDENT. ERR_NOT_FOUND; ERR_CORRUPTION; ERR_UPGRADE_REQUIRED: this program is too old. */
MUST_USE err_t ident_read(struct env *env, const char *path, struct storage_ident *ret,
                          struct err *e);
