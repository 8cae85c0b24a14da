/* Reads a date with a time of day, as RFC 3339, date(1), journalctl and psql print it. */
#pragma once

#include <stdint.h>

#include "base/err.h"

/* Sets `ret` to milliseconds since 1970. A time without a zone is UTC. A zone is an offset, UTC, GMT, or the name of
 * the local one: other names are ambiguous. Without a year, it is the last such time up to a day after `now_ms`.
 * False: the text is no such time. */
bool date_parse(const char *text, uint64_t now_ms, uint64_t *ret);
/* For a time that a user has typed. ERR_INVALID_ARGUMENT, with both spellings: it has no zone, and the local zone is
 * not UTC. Also for the name of a zone that is not the local one. Any other text gives ERR_OK. */
MUST_USE err_t date_check_zone(const char *text, uint64_t now_ms, struct err *e);
