/* Conversion between bytes and printable text: keys and values on the command line and on the
 * screen. */
#pragma once

#include "base/buf.h"
#include "base/units.h"
#include "cli.h"

enum cli_coding { CLI_TEXT, CLI_HEX, CLI_BASE64 };

#define PARTS_OPTION                                                                               \
    {                                                                                              \
        "parts", 0, NULL, "keys in the arguments are lists of parts: \"('users', 42)\""            \
    }
#define CODING_OPTIONS                                                                             \
    PARTS_OPTION,                                                                                  \
        { "hex", 0, NULL, "keys and values are hexadecimal, in the arguments and in tables" },     \
    {                                                                                              \
        "base64", 0, NULL, "keys and values are base64, in the arguments and in tables"            \
    }

/* Returns the coding that --hex or --base64 selects. False: both were given, and an error was
 * printed. */
bool text_coding(struct cli *cli, enum cli_coding *ret);
/* Decodes an argument to bytes. `what` names it in errors. False: an error was printed. The caller frees `ret`. */
bool text_parse(struct cli *cli, const char *what, const char *argument, enum cli_coding coding,
                struct buf *ret);
/* Like text_parse(), but with --parts the argument is a list of parts (base/key_parts.h). Without that
 * option it warns of an argument that looks like one. */
bool text_parse_key(struct cli *cli, const char *what, const char *argument, enum cli_coding coding,
                    struct buf *ret);
/* Like text_parse(), but for the argument "-" it returns the bytes of standard input as they
 * are. */
bool text_parse_or_read(struct cli *cli, const char *what, const char *argument,
                        enum cli_coding coding, struct buf *ret);

/* Appends bytes in a form that is safe for a terminal: printable UTF-8 stays; the backslash, line
 * ends and tabs become escapes such as \n; keys of several parts become ('users', 42), and the row
 * of a table JSON; all other bytes become \xNN. If `in` has more than `max` bytes (0: no limit),
 * the rest is replaced by "..." and the length of `in`. */
void text_escape(struct bytes in, size_t max, struct buf *out);
/* Like text_escape(), but a key never becomes JSON. Different keys give different texts, unless they are cut. */
void text_escape_key(struct bytes key, size_t max, struct buf *out);
/* Prints a message or report that may contain names from files, scripts and servers. Characters
 * that would control the terminal become \xNN; line ends and tabs stay. */
void text_print(FILE *out, struct bytes text);
/* Appends bytes in a coding. CLI_TEXT: like text_escape() without a limit. */
void text_encode(struct bytes in, enum cli_coding coding, struct buf *out);
/* Converts text to a stamp, a value of the hybrid logical clock. The text may be a stamp that a write has returned, a
 * TSO timestamp (`flotilla tso`), a time that date_parse() reads, or seconds or milliseconds since 1970. False: it is
 * none of these.
 *
 * The logical counter of a stamp has 16 bits, that of a TSO timestamp 18. So a TSO timestamp that is read as a stamp
 * is far after `now_ms`, the present time. This tells the two apart. */
bool text_stamp(const char *text, uint64_t now_ms, uint64_t *ret);
/* Prints milliseconds since 1970 as a time that text_stamp() reads: 2026-01-02T03:04:05.678Z. */
void text_time(uint64_t ms, char out[UNITS_TEXT_MAX]);
/* Returns how many characters fit into a line of `out`; 0: it is not a terminal. */
unsigned text_terminal_width(FILE *out);
/* Returns the width of UTF-8 text on a terminal, in columns. */
size_t text_width(struct bytes text);
