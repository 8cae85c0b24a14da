/* Formats lines, limits repeated ones, and keeps the last ones in a ring buffer; all without locks.
 *
 * Rate limit: a hash table has a counter for each kind of line. A counter is one 64-bit number: the upper half is a
 * second of the wall clock, the lower half the number of lines in that second. So counting needs a single
 * compare-and-swap.
 *
 * Ring: line n has the position n % size. Each position is a seqlock: it has a sequence number (2n + 1 while the line
 * is being written, 2n + 2 after that). A reader copies the line, then checks that the sequence number is still the
 * same. The text is copied in atomic words, so it is no data race if a writer overwrites the line meanwhile. */
#include "base/logger.h"

#include <assert.h>
#include <math.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/units.h"
#include "base/utf8.h"

enum {
    KINDS = 256,       /* kinds of lines with their own counter; a power of two */
    PROBES = 8,        /* table positions that are tried before two kinds share a counter */
    RESERVE = 32,      /* bytes kept for truncated=true and the end of the line */
    MESSAGE_MAX = 512, /* bytes; escaping may turn each byte into six */
    RING_WORDS = (LOGGER_RING_LINE_MAX + 8) / 8, /* 8-byte words: the length, then the text */
};

/* The rate limit's counter for one kind of line (see kind_hash()). */
struct kind {
    _Atomic uint64_t hash;         /* 0: the position is free */
    _Atomic uint64_t state;        /* second << 32 | lines of this kind in that second */
    _Atomic(const char *) message; /* for the report of logger_tick() */
};

struct ring_line {
    _Atomic uint64_t seq;
    _Atomic uint64_t words[RING_WORDS];
};

struct logger {
    struct logger_config config;
    char *name;
    _Atomic int level;
    struct kind kinds[KINDS];
    _Atomic uint64_t ring_head; /* number of lines that were added to the ring */
    struct ring_line *ring;
};

static const char *const level_names[] = { "trace", "debug", "info", "warn", "error" };

/* ---- Building a line ---- */

struct line {
    char text[LOGGER_LINE_MAX];
    size_t len, max; /* a put_*() call beyond `max` sets `full` and writes nothing */
    bool full, json;
};

enum content {
    CONTENT_TEXT,  /* valid UTF-8 is written as it is */
    CONTENT_BYTES, /* only printable ASCII is written as it is, other bytes as \n, \r, \t or \xNN */
};

static void put(struct line *line, const char *text, size_t len)
{
    if (line->full || len > line->max - line->len) {
        line->full = true;
        return;
    }
    memcpy(line->text + line->len, text, len);
    line->len += len;
}

static void put_text(struct line *line, const char *text)
{
    put(line, text, strlen(text));
}

PRINTF_LIKE(2, 3) static void put_format(struct line *line, const char *fmt, ...)
{
    char text[64];
    va_list args;
    va_start(args, fmt);
    int len = vsnprintf(text, sizeof text, fmt, args);
    va_end(args);
    assert(len >= 0 && (size_t)len < sizeof text);
    put(line, text, (size_t)len);
}

/* Writes the first character of `in`, escaped for a quoted value. Returns how many bytes of `in` it has consumed. */
static size_t put_char(struct line *line, struct bytes in, enum content content)
{
    uint8_t c = in.data[0];
    /* the backslash of \xNN; JSON has no such escape, so there the backslash itself is escaped */
    const char *slash = line->json ? "\\\\" : "\\";
    if (c == '"' || c == '\\') {
        if (c == '\\' && content == CONTENT_BYTES && line->json)
            /* Write the escaped backslash twice, here and below. After JSON parsing, a single backslash would look
             * like the start of a \xNN escape. */
            put_text(line, "\\\\");
        put_format(line, "\\%c", c);
    } else if (c == '\n' || c == '\t' || c == '\r') {
        put_format(line, "\\%c", c == '\n' ? 'n' : c == '\t' ? 't' : 'r');
    } else if (c >= 0x20 && c < 0x7f) {
        put(line, (const char *)in.data, 1);
    } else if (content == CONTENT_BYTES) {
        put_format(line, "%sx%02x", slash, c);
    } else {
        size_t n = utf8_next(in);
        if (n > 1) {
            if (utf8_next_visible(in) > 0)
                put(line, (const char *)in.data, n);
            else /* some readers end a line at U+0085 and U+2028 */
                put_format(line, "\\u%04x", utf8_point(in));
            return n;
        }
        if (c < 0x80 && line->json)
            put_format(line, "\\u%04x", c);
        else if (c < 0x80)
            put_format(line, "\\x%02x", c);
        else
            put_text(line, "\xef\xbf\xbd"); /* U+FFFD replaces a byte that is not UTF-8 */
    }
    return 1;
}

/* True if the value needs no quotes in logfmt. */
static bool is_bare(struct bytes value)
{
    for (size_t i = 0; i < value.len; i++)
        if (value.data[i] <= ' ' || value.data[i] >= 0x7f || strchr("\"\\=", value.data[i]) != NULL)
            return false;
    return value.len > 0;
}

static void put_value(struct line *line, struct bytes value, enum content content)
{
    if (!line->json && is_bare(value)) {
        put(line, (const char *)value.data, value.len);
        return;
    }
    put_text(line, "\"");
    while (value.len > 0) {
        size_t n = put_char(line, value, content);
        value.data += n;
        value.len -= n;
    }
    put_text(line, "\"");
}

/* Writes a key, with a separator before it unless it is the first one. A JSON line already has its '{'. */
static void put_key(struct line *line, const char *key)
{
    if (line->json)
        put_format(line, "%s\"%.40s\":", line->len > 1 ? "," : "", key);
    else
        put_format(line, "%s%.40s=", line->len > 0 ? " " : "", key);
}

static void put_pair(struct line *line, const char *key, struct bytes value, enum content content)
{
    put_key(line, key);
    put_value(line, value, content);
}

static void put_double(struct line *line, double value)
{
    if (line->json && !isfinite(value))
        put_text(line, isnan(value) ? "\"nan\"" : value > 0 ? "\"inf\"" : "\"-inf\"");
    else
        put_format(line, "%.9g", value);
}

static void put_field(struct line *line, const struct logger_field *f)
{
    switch (f->kind) {
    case LOGGER_FIELD_TEXT:
        put_pair(line, f->key, f->bytes, CONTENT_TEXT);
        return;
    case LOGGER_FIELD_BYTES:
        put_pair(line, f->key, f->bytes, CONTENT_BYTES);
        return;
    case LOGGER_FIELD_ERR:
        put_pair(line, f->key, BYTES(err_name(f->err->code)), CONTENT_TEXT);
        put_pair(line, "reason", BYTES(f->err->msg), CONTENT_TEXT);
        return;
    case LOGGER_FIELD_U64:
        put_key(line, f->key);
        put_format(line, "%llu", (unsigned long long)f->u64);
        return;
    case LOGGER_FIELD_I64:
        put_key(line, f->key);
        put_format(line, "%lld", (long long)f->i64);
        return;
    case LOGGER_FIELD_DOUBLE:
        put_key(line, f->key);
        put_double(line, f->real);
        return;
    case LOGGER_FIELD_BOOL:
        put_key(line, f->key);
        put_text(line, f->yes ? "true" : "false");
        return;
    case LOGGER_FIELD_END:
        return;
    }
}

/* Adds a field if all of it fits, otherwise returns false and adds nothing. A later, shorter field
 * may still fit. */
static bool add_field(struct line *line, struct logger_field f)
{
    size_t before = line->len;
    put_field(line, &f);
    bool fits = !line->full;
    if (!fits)
        line->len = before;
    line->full = false;
    return fits;
}

/* Writes the time as in RFC 3339, in UTC with milliseconds. It does not use gmtime(), because that
 * reads time zones and may take a lock. */
static void put_time(struct line *line, uint64_t wall_ns)
{
    uint64_t ms = wall_ns / 1000000;
    char text[UNITS_TEXT_MAX];
    units_print_time((int64_t)ms, text);
    put_key(line, "ts");
    put_format(line, "%s%.*s.%03uZ%s", line->json ? "\"" : "", (int)strlen(text) - 1, text,
               (unsigned)(ms % 1000), line->json ? "\"" : "");
}

/* ---- Rate limit for repeated lines ---- */

static uint64_t hash_more(uint64_t hash, const void *data, size_t len)
{
    for (const uint8_t *b = data; len > 0; b++, len--)
        hash = (hash ^ *b) * 0x100000001b3; /* FNV-1a */
    return hash;
}

/* Returns a number for the kind of a line: a hash of its level, its message, and the fields that are marked with
 * logger_per_value(). It is never 0. fields[0] is a placeholder. */
static uint64_t kind_hash(enum logger_level level, const char *message,
                          const struct logger_field *fields)
{
    uint64_t hash = hash_more(0xcbf29ce484222325, &level, sizeof level);
    hash = hash_more(hash, message, strlen(message));
    for (const struct logger_field *f = fields + 1; f->kind != LOGGER_FIELD_END; f++) {
        if (!f->per_value)
            continue;
        if (f->kind == LOGGER_FIELD_TEXT || f->kind == LOGGER_FIELD_BYTES)
            hash = hash_more(hash, f->bytes.data, f->bytes.len);
        else if (f->kind == LOGGER_FIELD_ERR)
            hash = hash_more(hash, &f->err->code, sizeof f->err->code);
        else if (f->kind == LOGGER_FIELD_BOOL)
            hash = hash_more(hash, &f->yes, sizeof f->yes);
        else
            hash = hash_more(hash, &f->u64, sizeof f->u64);
    }
    hash ^= hash >> 32;
    return hash == 0 ? 1 : hash;
}

/* Returns the rate limit's counter for the kind of line with this `hash`. Searches PROBES positions of the table. If
 * other kinds need all of them, two kinds share a counter: then more lines are suppressed, never fewer. */
static struct kind *kind_find(struct logger *l, uint64_t hash, const char *message, uint32_t second)
{
    /* Find the kind's own counter, or claim a free one. If another thread claims it first, the failed exchange sets
     * `present_hash` to that thread's hash, which may be the same as ours. */
    for (size_t i = 0; i < PROBES; i++) {
        struct kind *k = &l->kinds[(hash + i) % KINDS];
        uint64_t present_hash = atomic_load(&k->hash);
        if (present_hash == 0 && atomic_compare_exchange_strong(&k->hash, &present_hash, hash))
            atomic_store(&k->message, message);
        else if (present_hash != hash)
            continue;
        return k;
    }
    /* Take over an idle counter of another kind: it has no lines in this second, and no suppressed lines to report.
     * The upper half of `state` is a second, the lower half the number of lines in that second. */
    for (size_t i = 0; i < PROBES; i++) {
        struct kind *k = &l->kinds[(hash + i) % KINDS];
        uint64_t present_hash = atomic_load(&k->hash), state = atomic_load(&k->state);
        if ((uint32_t)(state >> 32) != second && (uint32_t)state <= l->config.burst &&
            atomic_compare_exchange_strong(&k->hash, &present_hash, hash)) {
            atomic_store(&k->message, message);
            return k;
        }
    }
    return &l->kinds[hash % KINDS];
}

/* Counts a line of the current `second`. Returns true if the line may be written. `*suppressed` gets how many lines of
 * its kind were suppressed in an earlier second and are not reported yet. */
static bool admit(struct logger *l, struct kind *kind, uint32_t second, uint32_t *suppressed)
{
    uint64_t state = atomic_load(&kind->state), next;
    uint32_t count;
    do {
        count = (uint32_t)state;
        *suppressed = 0;
        if ((uint32_t)(state >> 32) != second) {
            *suppressed = count > l->config.burst ? count - l->config.burst : 0;
            count = 0;
        }
        if (count < UINT32_MAX)
            count++;
        next = (uint64_t)second << 32 | count;
    } while (!atomic_compare_exchange_weak(&kind->state, &state, next));
    return count <= l->config.burst;
}

/* ---- Ring buffer with the latest lines ---- */

/* Keeps a line for logger_recent(). `seq` is a seqlock: 2n + 1 while line n is being written, 2n + 2 afterwards. */
static void ring_put(struct logger *l, const char *text, size_t len)
{
    uint64_t n = atomic_fetch_add(&l->ring_head, 1);
    struct ring_line *at = &l->ring[n % l->config.ring];
    uint64_t seq = atomic_load(&at->seq);
    if (seq % 2 == 1 || seq > 2 * n || !atomic_compare_exchange_strong(&at->seq, &seq, 2 * n + 1))
        /* A writer of another line is still at this position, or has already written a newer line
         * there. So this line is not kept in memory. */
        return;
    atomic_thread_fence(memory_order_release);
    len = utf8_cut(bytes_from(text, len), LOGGER_RING_LINE_MAX).len;
    atomic_store_explicit(&at->words[0], len, memory_order_relaxed);
    for (size_t i = 0; i < len; i += 8) {
        uint64_t word = 0;
        memcpy(&word, text + i, len - i < 8 ? len - i : 8);
        atomic_store_explicit(&at->words[1 + i / 8], word, memory_order_relaxed);
    }
    atomic_store_explicit(&at->seq, 2 * n + 2, memory_order_release);
}

/* Copies line `n` to `text`, and its length to `*ret`. False: it was overwritten, or is not complete yet. */
static bool ring_get(const struct logger *l, uint64_t n, char *text, size_t *ret)
{
    const struct ring_line *at = &l->ring[n % l->config.ring];
    if (atomic_load_explicit(&at->seq, memory_order_acquire) != 2 * n + 2)
        return false;
    uint64_t len = atomic_load_explicit(&at->words[0], memory_order_relaxed);
    if (len > LOGGER_RING_LINE_MAX)
        return false;
    for (size_t i = 0; i < len; i += 8) {
        uint64_t word = atomic_load_explicit(&at->words[1 + i / 8], memory_order_relaxed);
        memcpy(text + i, &word, len - i < 8 ? len - i : 8);
    }
    atomic_thread_fence(memory_order_acquire);
    *ret = len;
    return atomic_load_explicit(&at->seq, memory_order_relaxed) == 2 * n + 2;
}

/* ---- Functions of logger.h ---- */

struct logger *logger_new(const struct logger_config *config)
{
    assert(config->wall != NULL && config->write != NULL);
    struct logger *l = calloc(1, sizeof *l);
    if (l == NULL)
        return NULL;
    l->config = *config;
    atomic_init(&l->level, config->level);
    if (config->name != NULL)
        l->name = strdup(config->name);
    if (config->ring > 0)
        l->ring = calloc(config->ring, sizeof *l->ring);
    if ((config->name != NULL && l->name == NULL) || (config->ring > 0 && l->ring == NULL)) {
        logger_free(l);
        return NULL;
    }
    return l;
}

void logger_free(struct logger *l)
{
    if (l == NULL)
        return;
    free(l->ring);
    free(l->name);
    free(l);
}

void logger_level_set(struct logger *l, enum logger_level level)
{
    atomic_store_explicit(&l->level, level, memory_order_relaxed);
}

enum logger_level logger_level(const struct logger *l)
{
    return (enum logger_level)atomic_load_explicit(&l->level, memory_order_relaxed);
}

const char *logger_level_name(enum logger_level level)
{
    return level_names[level];
}

err_t logger_level_parse(const char *text, enum logger_level *ret, struct err *e)
{
    for (size_t i = 0; i < sizeof level_names / sizeof *level_names; i++) {
        if (strcmp(text, level_names[i]) == 0) {
            *ret = (enum logger_level)i;
            return ERR_OK;
        }
    }
    return err_set(e, ERR_INVALID_ARGUMENT,
                   "\"%.40s\" is no log level; use trace, debug, info, warn or error", text);
}

bool logger_on(const struct logger *l, enum logger_level level)
{
    return l != NULL && level >= logger_level(l);
}

/* Formats a line and writes it. The line has suppressed=N unless `suppressed` is 0. fields[0] is a
 * placeholder. */
static void emit(struct logger *l, uint64_t wall_ns, enum logger_level level, const char *message,
                 const struct logger_field *fields, uint32_t suppressed)
{
    struct line line;
    line.len = 0;
    line.full = false;
    line.max = sizeof line.text - RESERVE;
    line.json = l->config.format == LOGGER_JSON;
    if (line.json)
        put_text(&line, "{");
    put_time(&line, wall_ns);
    put_pair(&line, "level", BYTES(level_names[level]), CONTENT_TEXT);
    struct bytes msg = BYTES(message);
    if (msg.len > MESSAGE_MAX)
        msg.len = MESSAGE_MAX;
    put_pair(&line, "msg", msg, CONTENT_TEXT);
    bool all_fit = l->name == NULL || add_field(&line, logger_text("node", l->name));
    if (suppressed > 0)
        all_fit &= add_field(&line, logger_u64("suppressed", suppressed));
    for (const struct logger_field *f = fields + 1; f->kind != LOGGER_FIELD_END; f++)
        all_fit &= add_field(&line, *f);
    line.max = sizeof line.text; /* the end of the line may use the RESERVE */
    if (!all_fit)
        all_fit = add_field(&line, logger_bool("truncated", true));
    assert(all_fit && !line.full); /* RESERVE has room for truncated=true */
    put_text(&line, line.json ? "}\n" : "\n");
    if (l->ring != NULL)
        ring_put(l, line.text, line.len - 1);
    l->config.write(l->config.user, bytes_from(line.text, line.len));
}

void logger_write(struct logger *l, enum logger_level level, const char *message,
                  const struct logger_field *fields)
{
    if (!logger_on(l, level))
        return;
    uint64_t wall_ns = l->config.wall(l->config.user);
    uint32_t suppressed = 0;
    if (l->config.burst > 0) {
        uint32_t second = (uint32_t)(wall_ns / 1000000000);
        struct kind *kind = kind_find(l, kind_hash(level, message, fields), message, second);
        if (!admit(l, kind, second, &suppressed))
            return;
    }
    emit(l, wall_ns, level, message, fields, suppressed);
}

void logger_tick(struct logger *l)
{
    if (l == NULL || l->config.burst == 0)
        return;
    uint64_t wall_ns = l->config.wall(l->config.user);
    uint32_t second = (uint32_t)(wall_ns / 1000000000);
    for (size_t i = 0; i < KINDS; i++) {
        struct kind *k = &l->kinds[i];
        uint64_t state = atomic_load(&k->state);
        /* The upper half of `state` is a second, the lower half the number of lines in that second. Skip the counter
         * if no line was suppressed, if its second is not over, or if another thread has just changed it. */
        if ((uint32_t)state <= l->config.burst || (uint32_t)(state >> 32) == second ||
            !atomic_compare_exchange_strong(&k->state, &state, (uint64_t)second << 32))
            continue;
        const char *message = atomic_load(&k->message);
        emit(l, wall_ns, LOGGER_WARN, "lines suppressed",
             (const struct logger_field[]){ { .kind = LOGGER_FIELD_END },
                                            logger_text("of", message),
                                            { .kind = LOGGER_FIELD_END } },
             (uint32_t)state - l->config.burst);
    }
}

void logger_recent(const struct logger *l, unsigned lines,
                   void (*each)(void *user, struct bytes line), void *user)
{
    if (l == NULL || l->ring == NULL)
        return;
    uint64_t head = atomic_load(&l->ring_head);
    if (lines > l->config.ring)
        lines = l->config.ring;
    for (uint64_t n = head > lines ? head - lines : 0; n < head; n++) {
        char text[LOGGER_RING_LINE_MAX];
        size_t len;
        if (ring_get(l, n, text, &len))
            each(user, bytes_from(text, len));
    }
}
