/* Internal functions for commands: limits, and the headers in a log entry. */
#pragma once

#include "base/codec.h"
#include "storage/command.h"

enum {
    COMMAND_ENTRY_FORMAT = 2,  /* the first byte of an entry */
    COMMAND_ENTRY_HEADER = 24, /* bytes */
    COMMAND_HEADER = 8,        /* bytes */
};

static inline bool command_is_admin(enum command_kind kind)
{
    return kind == COMMAND_SPLIT || kind == COMMAND_MERGE || kind == COMMAND_FENCE;
}

/* Checks a command that is about to be encoded, as command_decode() checks a decoded one. */
MUST_USE err_t command_check(const struct command *command, struct err *e);

/* Checks the step of a COMMAND_TXN, and sets `last_key`. */
MUST_USE err_t command_check_step(struct command *command, struct err *e);

/* Writes the header of a log entry to `out`: COMMAND_ENTRY_HEADER bytes. */
void command_put_entry_header(uint8_t *out, uint16_t count, uint64_t hlc, uint64_t version);
/* Writes the header of a command to `out`: COMMAND_HEADER bytes. `len`: size of the command's body. */
void command_put_header(uint8_t *out, enum command_kind kind, uint32_t len);
/* Read a log entry: command_take_entry() reads its header, and each call of command_take() reads one of its `count`
 * commands. These functions advance `in`. ERR_CORRUPTION: the entry is damaged; ERR_UPGRADE_REQUIRED: a later version
 * has written it; and the errors of command_decode(). */
MUST_USE err_t command_take_entry(struct bytes *in, uint16_t *count, uint64_t *hlc,
                                  uint64_t *version, struct err *e);
MUST_USE err_t command_take(struct bytes *in, struct command *ret, struct err *e);
/* The flags of a command. */
enum { COMMAND_CONTINUES = 1, COMMAND_LEAPS = 2, COMMAND_PLACED = 4, COMMAND_SAVES_ROOM = 8 };
/* Returns the field `leap` of an entry that command_take_entry() has accepted. */
uint32_t command_entry_leap(struct bytes entry);
