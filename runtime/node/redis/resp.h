/* The Redis protocol (RESP): reads commands, writes replies.
 *
 *   *2\r\n$3\r\nGET\r\n$1\r\nk\r\n --.
 *                                    +--resp_parse()--> dd <count> db <length> GET db <length> k
 *   GET k\r\n  (inline) -------------'
 *
 * A parsed command is a MessagePack list of strings, as Lua gets it. All its counts and lengths have 32 bits, so the
 * parser writes each byte once, as it arrives, and keeps only a line that is cut off. */
#pragma once

#include "base/buf.h"

enum {
    RESP_LINE_MAX = 64 << 10,  /* bytes of an inline command */
    RESP_BULK_MAX = 512 << 20, /* a greater length is a protocol error, as in Redis */
    RESP_HEAD = 5,             /* bytes before a parsed command, and before each of its arguments */
};

struct resp_parser {
    /* Set by the owner: the most bytes of a parsed command. A larger one becomes a command without arguments. */
    size_t command_max;
    size_t
        partial; /* so many bytes at the end of the output belong to a command that is not complete */
    uint32_t arguments_left, bulk_left; /* the second with the \r\n */
    bool is_too_large;
    struct buf line; /* the owner frees it */
};

/* Appends the commands in `in` to `out`, whose last `partial` bytes must be those of the last call.
 * ERR_INVALID_ARGUMENT: `e` has Redis's text for the protocol error, and the parser must not be called again. */
MUST_USE err_t resp_parse(struct resp_parser *p, struct bytes in, struct buf *out, struct err *e);

/* A parsed command. Borrows its bytes. */
struct resp_command {
    struct bytes encoded;
    uint32_t count; /* of its arguments, with the name */
};
/* Returns the command with which `parsed` begins, and advances `parsed`. */
struct resp_command resp_take_command(struct bytes *parsed);
/* Returns the arguments from number `first` on, for resp_take_argument(). The name has number 0. */
struct bytes resp_arguments(struct resp_command command, uint32_t first);
struct bytes resp_take_argument(struct bytes *arguments); /* empty if there are no more */
static inline struct bytes resp_argument(struct resp_command command, uint32_t number)
{
    struct bytes arguments = resp_arguments(command, number);
    return resp_take_argument(&arguments);
}
/* Append a command in the parsed form: its count, then each argument. */
void resp_begin_command(struct buf *out, uint32_t count);
void resp_add_argument(struct buf *out, struct bytes argument);
/* Compares an argument, in any case, with a word in lower case. */
bool resp_is(struct bytes argument, const char *word);
/* Returns true if `text` matches a pattern with *, ?, [a-z], [^a] and \. Each look at a byte of the pattern costs
 * one of `*steps`. If they end below 0, the answer is not known, and false is returned. */
bool resp_matches(struct bytes pattern, struct bytes text, int64_t *steps);

/* ---- Replies ---- */

/* Appends an integer (':'), or the head of an array ('*'), a map ('%') or a push ('>'). */
void resp_put_number(struct buf *out, char type, int64_t number);
void resp_put_bulk(struct buf *out, struct bytes text);
/* The message begins with a code such as ERR. Line breaks in it become spaces. */
void resp_put_error(struct buf *out, const char *fmt, ...) PRINTF_LIKE(2, 3);
/* Returns the reply with which `replies` begins, and advances `replies`. Empty: it is malformed. */
struct bytes resp_take_reply(struct bytes *replies);

/* The arguments for "%.*s" that quote at most 128 bytes of a client's text. */
#define RESP_QUOTE(text) (int)((text).len < 128 ? (text).len : 128), (const char *)(text).data
