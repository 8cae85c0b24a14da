#include "model/mode.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/hlc.h"
#include "base/units.h"

static const struct {
    const char *name;
    uint32_t slots_max; /* 0: the kind has no buckets */
} kinds[MODE_KINDS] = {
    [MODE_UNKNOWN] = { "", 0 },
    [MODE_STRONG] = { "strong", 0 },
    [MODE_EVENTUAL] = { "eventual", 0 },
    [MODE_HASH] = { "hash", MODE_HASH_SLOTS_MAX },
    [MODE_ASSERTION] = { "assertion", MODE_ASSERTION_SLOTS_MAX },
    [MODE_TXN] = { "txn", 0 },
    [MODE_DROPPED] = { "dropped", 0 },
};
static const char REDIS[] = "redis";

enum mode_kind mode_kind_named(struct bytes name)
{
    enum mode_kind kind = MODE_KINDS - 1;
    while (kind != MODE_UNKNOWN && !bytes_equal(name, BYTES(kinds[kind].name)))
        kind--;
    return kind;
}

bool mode_kind_has_buckets(enum mode_kind kind)
{
    return kinds[kind].slots_max > 0;
}

struct mode mode_make(enum mode_kind kind, struct slots slots, bool merges)
{
    struct mode m = { .kind = kind, .slots = slots, .merges = merges };
    if (mode_kind_has_buckets(kind))
        snprintf(m.text, sizeof m.text, slots.bits > 0 ? "%s:%u+%u" : "%s:%u", kinds[kind].name,
                 slots.buckets, slots.bits);
    else
        snprintf(m.text, sizeof m.text, "%s%s", kinds[kind].name, merges ? "+merge" : "");
    return m;
}

static struct mode make_txn(bool is_redis, uint32_t retention_s, uint32_t history_s)
{
    struct mode m = {
        .kind = MODE_TXN, .is_redis = is_redis, .retention_s = retention_s, .history_s = history_s
    };
    snprintf(m.text, sizeof m.text, history_s != 0 ? "%s:%u+%u" : "%s:%u",
             is_redis ? REDIS : kinds[MODE_TXN].name, retention_s, history_s);
    return m;
}

struct mode mode_make_txn(uint32_t retention_s)
{
    return make_txn(/* is_redis */ false, retention_s, /* history_s */ 0);
}

struct mode mode_make_redis(uint32_t retention_s)
{
    return make_txn(/* is_redis */ true, retention_s, /* history_s */ 0);
}

/* A longer history does not bring back what the shorter one has lost. */
struct mode mode_with_history(const struct mode *old, uint32_t history_s, uint64_t stamp)
{
    struct mode m = make_txn(old->is_redis, old->retention_s, history_s);
    uint64_t kept = hlc_pack(old->history_s * UINT64_C(1000), 0), next = old->history_since + 1;
    m.history_since = stamp > kept && stamp - kept > next ? stamp - kept : next;
    return m;
}

/* Cuts `text` before the first `separator`, and sets `rest` to what follows that. False: there is none. */
static bool cut_at(struct bytes *text, char separator, struct bytes *rest)
{
    const uint8_t *at = text->len > 0 ? memchr(text->data, separator, text->len) : NULL;
    if (at == NULL)
        return false;
    size_t len = (size_t)(at - text->data);
    *rest = bytes_from(at + 1, text->len - len - 1);
    text->len = len;
    return true;
}

struct mode mode_parse(struct bytes text)
{
    struct mode m = { 0 };
    struct bytes number = { 0 }, suffix = { 0 };
    uint64_t buckets = 0, bits = 0, retention_s = 0, history_s = 0;
    if (text.len > 0)
        memcpy(m.text, text.data, text.len < sizeof m.text ? text.len : sizeof m.text - 1);
    bool is_valid = text.len < sizeof m.text;
    bool has_suffix = cut_at(&text, '+', &suffix), has_number = cut_at(&text, ':', &number);
    bool is_redis = bytes_equal(text, BYTES(REDIS));
    enum mode_kind kind = is_redis ? MODE_TXN : mode_kind_named(text);
    bool merges = kind == MODE_EVENTUAL && bytes_equal(suffix, BYTES("merge"));
    if (mode_kind_has_buckets(kind))
        is_valid = is_valid && units_decimal(number, &buckets) &&
                   (!has_suffix || units_decimal(suffix, &bits)) && bits <= SLOTS_BITS_MAX &&
                   buckets >= 1 && buckets <= kinds[kind].slots_max >> bits;
    else if (kind == MODE_TXN)
        is_valid = is_valid && units_decimal(number, &retention_s) && retention_s >= 1 &&
                   retention_s <= MODE_RETENTION_MAX_S &&
                   (!has_suffix || (units_decimal(suffix, &history_s) && history_s >= 1 &&
                                    history_s <= retention_s));
    else
        is_valid = !has_number && has_suffix == merges;
    if (is_valid) {
        m.kind = kind;
        m.slots = (struct slots){ (uint32_t)buckets, (unsigned)bits };
        m.merges = merges;
        m.is_redis = is_redis;
        m.retention_s = (uint32_t)retention_s;
    }
    return is_valid && history_s != 0 ? mode_with_history(&m, (uint32_t)history_s, 0) : m;
}

struct bytes mode_shown(const struct mode *mode)
{
    return bytes_from(
        mode->text,
        strcspn(mode->text, mode->slots.buckets != 0 || mode->history_s != 0 ? "+" : ""));
}

struct mode mode_parse_stored(struct bytes stored, struct bytes *function)
{
    struct bytes first, second;
    uint64_t history_s, since;
    if (!cut_at(&stored, '\n', function))
        *function = BYTES("");
    struct mode m = mode_parse(stored);
    first = *function;
    if ((m.kind != MODE_TXN && m.kind != MODE_DROPPED) || !cut_at(&first, ' ', &second) ||
        !units_decimal(first, &history_s) || history_s > m.retention_s ||
        !units_decimal(second, &since) || since == 0)
        return m;
    *function = BYTES("");
    if (m.kind == MODE_TXN)
        m = mode_with_history(&m, (uint32_t)history_s, 0);
    m.history_since = since;
    return m;
}

err_t mode_put_stored(const struct mode *mode, struct bytes function, struct buf *ret)
{
    if (mode->history_since != 0 && function.len == 0)
        return buf_printf(ret, "%.*s\n%u %" PRIu64, (int)mode_shown(mode).len, mode->text,
                          mode->history_s, mode->history_since);
    err_t rc = buf_printf(ret, "%s%s", mode->text, function.len > 0 ? "\n" : "");
    return rc == ERR_OK ? buf_append(ret, function) : rc;
}
