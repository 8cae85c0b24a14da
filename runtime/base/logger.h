/* The log of a node. Each event is one line with a message and key=value pairs, as logfmt or JSON.
 *
 *     logger_info(log, "region split", logger_u64("region", id), logger_bytes("cut", key));
 *
 *     ts=2026-01-02T03:04:05.678Z level=info msg="region split" region=12 cut="k\x00"
 *
 * A line is built on the caller's stack and passed to `write` in one piece, with its newline. Any
 * thread may log. No lock is taken, so a thread with low priority never makes the event loop wait.
 *
 * Repeated lines are rate-limited: only `burst` lines of one kind are written in a second. Lines are of one kind if
 * they have the same level, message, and values of the fields marked with logger_per_value(). The first line of that
 * kind in a later second has suppressed=N: N lines were left out. If no such line follows, logger_tick() reports N.
 *
 * The last lines are kept in memory for the console.
 *
 * Clock and output are function pointers, because the layer `base` does no I/O. */
#pragma once

#include "base/buf.h"

enum logger_level { LOGGER_TRACE, LOGGER_DEBUG, LOGGER_INFO, LOGGER_WARN, LOGGER_ERROR };
enum logger_format { LOGGER_LOGFMT, LOGGER_JSON };

enum {
    /* bytes of a line; fields that do not fit are left out, and truncated=true is added. Of a message, only the first
     * 512 bytes are written. */
    LOGGER_LINE_MAX = 4096,
    LOGGER_RING_LINE_MAX = 1016, /* bytes of a line that is kept for logger_recent() */
};

struct logger;

struct logger_config {
    enum logger_level level; /* the lowest level that is written */
    enum logger_format format;
    uint64_t (*wall)(void *user); /* returns nanoseconds since 1970; any thread */
    /* gets one complete line; several threads may call it at the same time */
    void (*write)(void *user, struct bytes line);
    void *user;
    const char *name; /* if set, every line has node=<name>; copied; may be NULL */
    unsigned burst;   /* how many lines of one kind are written in a second; 0: no limit */
    unsigned ring;    /* how many lines are kept for logger_recent(); 0: none */
};

/* One key=value pair, made by the functions below. Keys are literals. The value is borrowed until
 * the log call returns. */
struct logger_field {
    enum {
        LOGGER_FIELD_END,
        LOGGER_FIELD_TEXT,
        LOGGER_FIELD_BYTES,
        LOGGER_FIELD_U64,
        LOGGER_FIELD_I64,
        LOGGER_FIELD_DOUBLE,
        LOGGER_FIELD_BOOL,
        LOGGER_FIELD_ERR,
    } kind;
    bool per_value; /* set by logger_per_value() */
    const char *key;
    union {
        struct bytes bytes;
        uint64_t u64;
        int64_t i64;
        double real;
        bool yes;
        const struct err *err;
    };
};

/* For UTF-8 text; NULL gives "". */
static inline struct logger_field logger_text(const char *key, const char *value)
{
    return (struct logger_field){ LOGGER_FIELD_TEXT, .key = key,
                                  .bytes = BYTES(value != NULL ? value : "") };
}
/* For any bytes, such as keys. Bytes that are not printable ASCII are written as \n, \r, \t or \xNN. */
static inline struct logger_field logger_bytes(const char *key, struct bytes value)
{
    return (struct logger_field){ LOGGER_FIELD_BYTES, .key = key, .bytes = value };
}
static inline struct logger_field logger_u64(const char *key, uint64_t value)
{
    return (struct logger_field){ LOGGER_FIELD_U64, .key = key, .u64 = value };
}
static inline struct logger_field logger_i64(const char *key, int64_t value)
{
    return (struct logger_field){ LOGGER_FIELD_I64, .key = key, .i64 = value };
}
static inline struct logger_field logger_double(const char *key, double value)
{
    return (struct logger_field){ LOGGER_FIELD_DOUBLE, .key = key, .real = value };
}
static inline struct logger_field logger_bool(const char *key, bool value)
{
    return (struct logger_field){ LOGGER_FIELD_BOOL, .key = key, .yes = value };
}
/* Gives two pairs: error=<name of the code> reason=<text>. */
static inline struct logger_field logger_err(const struct err *e)
{
    return (struct logger_field){ LOGGER_FIELD_ERR, .key = "error", .err = e };
}
/* Marks a field so that each of its values has its own rate limit (logger_config.burst), for example one per store. */
static inline struct logger_field logger_per_value(struct logger_field field)
{
    field.per_value = true;
    return field;
}

/* Creates a logger. `config` is copied. NULL if out of memory. */
struct logger *logger_new(const struct logger_config *config);
/* Frees the logger, which no thread may use any more. NULL is allowed. */
void logger_free(struct logger *l);

/* Changes the level while the program runs. Any thread. */
void logger_level_set(struct logger *l, enum logger_level level);
enum logger_level logger_level(const struct logger *l);
/* Returns for example "info"; static text. */
const char *logger_level_name(enum logger_level level);
/* Converts the name of a level. ERR_INVALID_ARGUMENT: there is no such level; the error text lists all levels. */
MUST_USE err_t logger_level_parse(const char *text, enum logger_level *ret, struct err *e);

/* True if a line of `level` would be written. A NULL logger writes nothing. */
bool logger_on(const struct logger *l, enum logger_level level);
/* Writes a line; use the macros below instead. The first element of `fields` is ignored, and the
 * last has the kind LOGGER_FIELD_END. */
void logger_write(struct logger *l, enum logger_level level, const char *message,
                  const struct logger_field *fields);
/* Logs how many lines the rate limit has suppressed, for each kind of line whose number is not reported yet. Call it
 * about once a second. Any thread. */
void logger_tick(struct logger *l);
/* Calls `each` for the last lines, at most `lines`, oldest first, without their newlines. Any
 * thread. Lines that are being overwritten at that moment are left out. */
void logger_recent(const struct logger *l, unsigned lines,
                   void (*each)(void *user, struct bytes line), void *user);

/* `message` must be a literal. The first field is a placeholder: `##__VA_ARGS__` needs a comma before it, which it
 * removes if the call has no fields. */
#define LOGGER_WRITE(l, level, message, ...)                                                       \
    do {                                                                                           \
        if (logger_on(l, level))                                                                   \
            logger_write(l, level, "" message "",                                                  \
                         (const struct logger_field[]){ { .kind = LOGGER_FIELD_END },              \
                                                        ##__VA_ARGS__,                             \
                                                        { .kind = LOGGER_FIELD_END } });           \
    } while (0)
#define logger_trace(l, ...) LOGGER_WRITE(l, LOGGER_TRACE, __VA_ARGS__)
#define logger_debug(l, ...) LOGGER_WRITE(l, LOGGER_DEBUG, __VA_ARGS__)
#define logger_info(l, ...)  LOGGER_WRITE(l, LOGGER_INFO, __VA_ARGS__)
#define logger_warn(l, ...)  LOGGER_WRITE(l, LOGGER_WARN, __VA_ARGS__)
#define logger_error(l, ...) LOGGER_WRITE(l, LOGGER_ERROR, __VA_ARGS__)
