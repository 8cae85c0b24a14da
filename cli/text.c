/* Converts keys and values of arguments and tables: escaping, hexadecimal and base64. Also reads stamps. */
#include "text.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <wchar.h>

#include "base/base64.h"
#include "base/hex.h"
#include "base/hlc.h"
#include "base/key_parts.h"
#include "base/utf8.h"
#include "base/value_msgpack.h"
#include "date.h"
#include "script/render.h"

/* ORACLE_BITS: bits of the counter in a timestamp of the timestamp oracle (`flotilla tso`) */
enum { ORACLE_BITS = 18, DAY_MS = 86400000 };
#define YEAR_2000_MS UINT64_C(946684800000)
enum { READ_STEP = 64 << 10, READ_MAX = 16 << 20 };
enum { ROW_BYTES_MIN = 256 }; /* of JSON that are shown, because the names take much of the room */

/* Ends the program if memory has run out. */
static void exit_unless_ok(err_t rc)
{
    if (rc != ERR_OK) {
        fprintf(stderr, "flotilla: out of memory\n");
        exit(CLI_FAILED);
    }
}

bool text_coding(struct cli *cli, enum cli_coding *ret)
{
    bool hex = cli_given(cli, "hex") != NULL, base64 = cli_given(cli, "base64") != NULL;
    if (hex && base64) {
        cli_usage(cli, "--hex and --base64 cannot be used together");
        return false;
    }
    *ret = hex ? CLI_HEX : base64 ? CLI_BASE64 : CLI_TEXT;
    return true;
}

bool text_parse(struct cli *cli, const char *what, const char *argument, enum cli_coding coding,
                struct buf *ret)
{
    *ret = (struct buf){ 0 };
    switch (coding) {
    case CLI_TEXT:
        exit_unless_ok(buf_append(ret, BYTES(argument)));
        return true;
    case CLI_HEX:
        if (hex_decode(BYTES(argument), ret) == ERR_OK)
            return true;
        buf_free(ret);
        cli_usage(cli, "%s \"%s\" is not an even number of hexadecimal digits", what, argument);
        return false;
    case CLI_BASE64:
        if (base64_decode(BYTES(argument), ret) == ERR_OK)
            return true;
        buf_free(ret);
        cli_usage(cli, "%s \"%s\" is not base64 (RFC 4648, with its padding)", what, argument);
        return false;
    }
    return false;
}

/* A key that was copied from a table names another key without --parts, and most commands would just find nothing. */
static bool refuse_parts(struct cli *cli, const char *what, const char *argument)
{
    struct buf key = { 0 };
    bool is_parts = argument[0] == '(' && key_parts_parse(BYTES(argument), &key, NULL) == ERR_OK;
    if (is_parts)
        cli_usage(cli,
                  "%s \"%s\" looks like a composite key: add --parts. If it is text, also write "
                  "its first parenthesis as \\x28",
                  what, argument);
    buf_free(&key);
    return is_parts;
}

bool text_parse_key(struct cli *cli, const char *what, const char *argument, enum cli_coding coding,
                    struct buf *ret)
{
    struct err e = { 0 };
    *ret = (struct buf){ 0 };
    if (cli_given(cli, "parts") == NULL || argument[0] == '\0')
        return !refuse_parts(cli, what, argument) && text_parse(cli, what, argument, coding, ret);
    if (key_parts_parse(BYTES(argument), ret, &e) == ERR_OK)
        return true;
    buf_free(ret);
    cli_usage(cli, "%s \"%s\" is no list of parts: %s", what, argument, e.msg);
    return false;
}

bool text_parse_or_read(struct cli *cli, const char *what, const char *argument,
                        enum cli_coding coding, struct buf *ret)
{
    if (strcmp(argument, "-") != 0)
        return text_parse(cli, what, argument, coding, ret);
    *ret = (struct buf){ 0 };
    for (;;) {
        uint8_t *room = buf_reserve(ret, READ_STEP);
        exit_unless_ok(room == NULL ? ERR_NOMEM : ERR_OK);
        size_t n = fread(room, 1, READ_STEP, cli->in);
        ret->len += n;
        if (n == 0)
            break;
        if (ret->len > READ_MAX) {
            cli_fail(cli, CLI_FAILED,
                     "%s on standard input is above 16 MiB, more than any server takes", what);
            buf_free(ret);
            return false;
        }
    }
    if (ferror(cli->in)) {
        cli_fail(cli, CLI_FAILED, "could not read %s from standard input", what);
        buf_free(ret);
        return false;
    }
    return true;
}

static bool is_printable_ascii(uint8_t c)
{
    return c >= ' ' && c < 0x7f;
}

/* Returns the length in bytes of the character at offset `at`, and sets its width in columns. 0: no printable UTF-8
 * character begins there. */
static size_t printable_length(struct bytes in, size_t at, int *width)
{
    mbstate_t state = { 0 };
    wchar_t wide;
    if (utf8_next_visible(bytes_from(in.data + at, in.len - at)) == 0)
        return 0;
    size_t n = mbrtowc(&wide, (const char *)in.data + at, in.len - at, &state);
    if (n == 0 || n == (size_t)-1 || n == (size_t)-2)
        return 0;
    *width = wcwidth(wide);
    return *width >= 0 ? n : 0;
}

/* Returns how many bytes from offset `at` on need no escape, whatever surrounds them. */
static size_t plain_length(struct bytes in, size_t at, bool is_key)
{
    size_t end = at;
    while (end < in.len && is_printable_ascii(in.data[end]) && in.data[end] != '\\' &&
           !(is_key && (in.data[end] == '(' || in.data[end] == ' ')))
        end++;
    return end - at;
}

static void escape_byte(uint8_t c, struct buf *out)
{
    char text[] = "\\x00";
    hex_print(bytes_from(&c, 1), text + 2);
    exit_unless_ok(buf_append(out, BYTES(c == '\n'   ? "\\n"
                                         : c == '\t' ? "\\t"
                                         : c == '\r' ? "\\r"
                                                     : text)));
}

static void escape(struct bytes in, size_t max, bool is_key, struct buf *out)
{
    struct buf json = { 0 };
    size_t len = in.len;
    bool is_row = !is_key && value_msgpack_is_row(in) && value_msgpack_map_to_json(in, &json);
    if (is_row) {
        in = buf_bytes(&json);
        max = max != 0 && max < ROW_BYTES_MIN ? ROW_BYTES_MIN : max;
    }
    bool cut = max != 0 && in.len > max;
    size_t end = cut ? max : in.len;
    for (size_t i = 0; i < end;) {
        int width;
        struct bytes shown = bytes_from(in.data, end);
        size_t n = plain_length(shown, i, is_key);
        if (n > 0)
            exit_unless_ok(buf_append(out, bytes_from(in.data + i, n)));
        else
            n = is_key ? key_parts_show_distinct(shown, i, out) : key_parts_show(shown, i, out);
        if (n > 0) {
            i += n;
            continue;
        }
        n = printable_length(in, i, &width);
        uint8_t c = in.data[i];
        if (c == '\\' && !is_row)
            exit_unless_ok(buf_append(out, BYTES("\\\\")));
        else if (n > 0)
            exit_unless_ok(buf_append(out, bytes_from(in.data + i, n)));
        else
            escape_byte(c, out);
        i += n > 0 ? n : 1;
    }
    if (cut)
        exit_unless_ok(buf_printf(out, "... (%zu bytes)", len));
    buf_free(&json);
}

void text_escape(struct bytes in, size_t max, struct buf *out)
{
    escape(in, max, /* is_key */ false, out);
}

void text_escape_key(struct bytes key, size_t max, struct buf *out)
{
    escape(key, max, /* is_key */ true, out);
}

void text_print(FILE *out, struct bytes in)
{
    struct buf text = { 0 };
    exit_unless_ok(script_render_text(in, &text));
    if (text.len > 0)
        fwrite(text.data, 1, text.len, out);
    buf_free(&text);
}

void text_encode(struct bytes in, enum cli_coding coding, struct buf *out)
{
    if (coding == CLI_HEX)
        exit_unless_ok(hex_encode(in, out));
    else if (coding == CLI_BASE64)
        exit_unless_ok(base64_encode(in, out));
    else
        text_escape(in, /* max */ 0, out);
}

void text_time(uint64_t ms, char out[UNITS_TEXT_MAX])
{
    units_print_time((int64_t)ms, out);
    size_t zone = strlen(out) - 1;
    snprintf(out + zone, UNITS_TEXT_MAX - zone, ".%03uZ", (unsigned)(ms % 1000));
}

bool text_stamp(const char *text, uint64_t now_ms, uint64_t *ret)
{
    char *end;
    uint64_t ms;
    errno = 0;
    uint64_t n = strtoull(text, &end, 10);
    if (text[0] >= '0' && text[0] <= '9' && *end == '\0' && errno == 0) {
        /* a number in these ranges is seconds or milliseconds since 1970: as a stamp, it would be from that year */
        if (n >= YEAR_2000_MS / 1000 && n <= (now_ms + DAY_MS) / 1000)
            n *= 1000;
        if (n >= YEAR_2000_MS && n <= now_ms + DAY_MS) {
            *ret = hlc_pack(n, 0);
            return true;
        }
        /* The number is a TSO timestamp if it is more than a day in the future when read as a stamp, but not when read
         * as a TSO timestamp. */
        bool is_from_tso = hlc_physical(n) > now_ms + DAY_MS && n >> ORACLE_BITS <= now_ms + DAY_MS;
        *ret = is_from_tso ? hlc_pack(n >> ORACLE_BITS, 0) : n;
        return true;
    }
    if (!date_parse(text, now_ms, &ms))
        return false;
    *ret = hlc_pack(ms, 0);
    return true;
}

unsigned text_terminal_width(FILE *out)
{
    struct winsize size;
    if (ioctl(fileno(out), TIOCGWINSZ, &size) != 0)
        return 0;
    return size.ws_col > 0 ? size.ws_col : 80;
}

size_t text_width(struct bytes text)
{
    size_t columns = 0;
    for (size_t i = 0; i < text.len;) {
        int width = 1;
        size_t n = is_printable_ascii(text.data[i]) ? 1 : printable_length(text, i, &width);
        columns += (size_t)width;
        i += n > 0 ? n : 1;
    }
    return columns;
}
