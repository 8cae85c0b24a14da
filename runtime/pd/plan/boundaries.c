#include "pd/boundaries.h"

#include "base/array.h"
#include "base/codec.h"
#include "base/must.h"
#include "pd/rules.h"
#include "pd/unfollowed.h"
#include "plan/forbidden.h"
#include "storage/state.h"

#define UNKNOWN BYTES("?") /* in place of a list of rules */
enum { ID_BYTES = 4, RULE_BYTES = 2, UNFOLLOWED_IDS_MAX = 999 };
#define UNFOLLOWED_NS UINT32_MAX

/* ---- Making them ---- */

static void put_sized(struct buf *out, struct bytes bytes)
{
    uint8_t head[VARINT_MAX], *at = head;
    put_varint(&at, bytes.len);
    must_append(out, bytes_from(head, (size_t)(at - head)));
    must_append(out, bytes);
}

/* Appends the number of a rule to the list of each segment that it covers. */
static void add_rule(const struct pd_rules *t, size_t number, struct buf *lists)
{
    const struct pd_rule *rule = &t->items[number];
    const uint8_t id[RULE_BYTES] = { (uint8_t)(number >> 8), (uint8_t)number };
    for (size_t piece = 0; piece <= rule->gap_keys; piece += 2) {
        struct bytes from = pd_rule_bound(rule, piece), to = pd_rule_bound(rule, piece + 1);
        for (size_t i = bytes_compare(from, to) < 0 ? pd_rules_find(t, from) : SIZE_MAX;
             i < t->segment_count && bytes_compare(t->segments[i].from, to) < 0; i++)
            must_append(&lists[i], bytes_from(id, sizeof id));
    }
}

/* The ids alternately begin and end a range. The limit is odd, so beyond it all namespaces count. */
static void put_unfollowed(const struct value *ids, struct buf *packed)
{
    uint8_t key[2 * ID_BYTES];
    store_u32_be(key, UNFOLLOWED_NS);
    if (ids == NULL || ids->kind != VALUE_LIST)
        return;
    put_sized(packed, bytes_from(key, ID_BYTES));
    put_sized(packed, BYTES(""));
    for (size_t i = 0; i < ids->count && i < UNFOLLOWED_IDS_MAX; i++) {
        const struct value *id = &ids->items[i];
        if (id->kind != VALUE_NUMBER || !(id->number >= 0 && id->number <= UINT32_MAX) ||
            (i > 0 && (uint32_t)id->number <= load_u32_be(key + ID_BYTES)))
            return;
        store_u32_be(key + ID_BYTES, (uint32_t)id->number);
        put_sized(packed, bytes_from(key, sizeof key));
        put_sized(packed, i % 2 == 0 ? UNKNOWN : BYTES(""));
    }
}

void pd_boundaries_make(const struct pd_rules *t, struct pd_boundaries *ret)
{
    size_t count = t != NULL ? t->segment_count : 0;
    struct buf *lists = must_calloc(count + 1, sizeof *lists), packed = { 0 };
    struct bytes last = BYTES("");
    for (size_t i = 0; t != NULL && i < t->count; i++)
        if (pd_rule_places_rows(&t->items[i]))
            add_rule(t, i, lists);
    for (size_t i = 0; i < count && !bytes_equal(last, UNKNOWN); i++) {
        struct bytes rules = buf_bytes(&lists[i]);
        if (bytes_equal(rules, last) ||
            storage_key_compare(UNFOLLOWED_NS, BYTES(""), t->segments[i].from) <= 0 ||
            !(pd_forbidden_is_inner(t, i) || pd_forbidden_is_inner(t, i + 1)))
            continue;
        last = packed.len + rules.len < PD_BOUNDARIES_BYTES_MAX ? rules : UNKNOWN;
        put_sized(&packed, t->segments[i].from);
        put_sized(&packed, last);
    }
    put_unfollowed(t != NULL ? value_get(t->tree, "unfollowed") : NULL, &packed);
    must(pd_boundaries_read(buf_bytes(&packed), ret) ? ERR_OK : ERR_INTERNAL);
    for (size_t i = 0; i < count; i++)
        buf_free(&lists[i]);
    free(lists);
    buf_free(&packed);
}

static bool take_sized(struct bytes *in, struct bytes *ret)
{
    uint64_t len;
    return take_varint(in, &len) && len <= in->len && take_bytes(in, (size_t)len, ret);
}

bool pd_boundaries_read(struct bytes packed, struct pd_boundaries *ret)
{
    size_t cap = 0;
    *ret = (struct pd_boundaries){ 0 };
    must_append(&ret->packed, packed);
    for (struct bytes in = buf_bytes(&ret->packed); in.len > 0; ret->count++) {
        must_grow(ret->items, cap, ret->count + 1);
        struct pd_boundary *b = &ret->items[ret->count];
        if (!take_sized(&in, &b->from) || !take_sized(&in, &b->rules) ||
            (ret->count > 0 && bytes_compare(b[-1].from, b->from) >= 0))
            return false;
    }
    return true;
}

void pd_boundaries_free(struct pd_boundaries *b)
{
    buf_free(&b->packed);
    free(b->items);
    *b = (struct pd_boundaries){ 0 };
}

/* ---- Questions ---- */

/* Returns the number of boundaries up to the key, including that. */
static size_t count_boundaries(const struct pd_boundaries *b, uint32_t ns, struct bytes key)
{
    return array_search(i, b->count, storage_key_compare(ns, key, b->items[i].from) >= 0);
}

static struct bytes rules_after(const struct pd_boundaries *b, size_t boundaries)
{
    return boundaries > 0 ? b->items[boundaries - 1].rules : BYTES("");
}

struct bytes pd_boundaries_start(const struct pd_boundaries *b, uint32_t ns, struct bytes key)
{
    size_t count = count_boundaries(b, ns, key);
    struct bytes from = count > 0 ? b->items[count - 1].from : BYTES("");
    return storage_key_compare(ns, BYTES(""), from) < 0
               ? bytes_from(from.data + ID_BYTES, from.len - ID_BYTES)
               : BYTES("");
}

/* Both lists ascend. */
static bool has_all(struct bytes rules, struct bytes wanted)
{
    struct bytes rule;
    while (wanted.len >= RULE_BYTES && take_bytes(&rules, RULE_BYTES, &rule))
        if (bytes_starts_with(wanted, rule))
            wanted = bytes_from(wanted.data + RULE_BYTES, wanted.len - RULE_BYTES);
    return wanted.len == 0;
}

bool pd_boundaries_allow(const struct pd_boundaries *b, uint32_t ns, struct bytes place,
                         struct bytes key)
{
    return bytes_equal(place, key) || has_all(rules_after(b, count_boundaries(b, ns, place)),
                                              rules_after(b, count_boundaries(b, ns, key)));
}

bool pd_boundaries_is_unfollowed(const struct pd_boundaries *b, uint32_t ns)
{
    uint8_t id[ID_BYTES];
    store_u32_be(id, ns);
    size_t i = count_boundaries(b, UNFOLLOWED_NS, bytes_from(id, sizeof id));
    return i > count_boundaries(b, UNFOLLOWED_NS, BYTES("")) && rules_after(b, i).len > 0;
}

bool pd_boundaries_allow_range(const struct pd_boundaries *b, uint32_t ns, struct bytes place,
                               struct bytes start, struct bytes end)
{
    struct bytes rules = rules_after(b, count_boundaries(b, ns, place));
    size_t i = count_boundaries(b, ns, start);
    for (; has_all(rules, rules_after(b, i)); i++)
        if (i == b->count ||
            storage_key_compare(ns + (end.data == NULL), end, b->items[i].from) <= 0)
            return true;
    return false;
}
