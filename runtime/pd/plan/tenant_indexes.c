#include "pd/tenant_indexes.h"

#include "base/array.h"
#include "base/codec.h"
#include "base/must.h"
#include "pd_int.h"

#define NONE       ((struct bytes){ 0 })
#define END        BYTES("\xff\xff\xff\xff\xff")                           /* after all keys */
#define TEXT_OF(b) (int)(b).len, (b).len > 0 ? (const char *)(b).data : "" /* for %.*s */

static size_t count_items(const struct value *list)
{
    return list != NULL && list->kind == VALUE_LIST ? list->count : 0;
}

static bool has_item(const struct value *list, const struct value *item)
{
    for (size_t i = 0; item != NULL && i < count_items(list); i++)
        if (value_equal(&list->items[i], item))
            return true;
    return false;
}

bool pd_tenant_indexes_matter(const struct pd_rules *table)
{
    for (size_t i = 0; table != NULL && i < table->count; i++)
        if (value_get(table->items[i].fields, "tenant_tables") != NULL)
            return true;
    return false;
}

/* ---- What the PD leader knows ---- */

static const struct value *indexes_in_force(const struct pd_history *h)
{
    return h->indexes_stamp == pd_revision_stamp(pd_history_last(h)) ? &h->indexes : NULL;
}

uint32_t pd_tenant_indexes_next_unknown(const struct pd *pd)
{
    for (const struct pd_history *h = pd->apps.items; h < pd->apps.items + pd->apps.count; h++)
        if (!h->is_dropped && indexes_in_force(h) == NULL)
            return h->app;
    return PD_POLICY;
}

void pd_tenant_indexes_note(struct pd *pd, const struct value *revision,
                            const struct value *indexes)
{
    uint32_t app = pd_revision_app(revision);
    if (app == PD_POLICY ||
        pd_revision_stamp(pd_history_last(pd_history_of(pd, app))) != pd_revision_stamp(revision))
        return;
    struct pd_history *h = pd_history_to_change(pd, app);
    value_put_copy(&h->indexes, indexes);
    h->indexes_stamp = pd_revision_stamp(revision);
}

/* ---- The keys of a rule ---- */

/* Returns a boundary of the rule's scope. Those with an even `i` begin a piece, and the next one ends it. */
static struct bytes bound_of(const struct pd_rule *rule, size_t i)
{
    return i == 0                ? value_get_bytes(rule->fields, "from", END)
           : i <= rule->gap_keys ? buf_bytes(&rule->gaps[i - 1])
                                 : value_get_bytes(rule->fields, "to", END);
}

static size_t count_bounds_up_to(const struct pd_rule *rule, struct bytes key)
{
    return array_search(i, rule->gap_keys + 2, bytes_compare(bound_of(rule, i), key) <= 0);
}

/* Sets `key` to an encoded key of the app's namespace, and returns it. */
static struct bytes make_key(struct buf *key, uint32_t app, struct bytes prefix, struct bytes rest)
{
    uint8_t id[4];
    store_u32_be(id, app);
    buf_clear(key);
    must_append(key, bytes_from(id, sizeof id));
    must_append(key, prefix);
    must_append(key, rest);
    return buf_bytes(key);
}

/* Returns true if the rule has all keys that continue `prefix` with something from `from` to `to`. */
static bool has_keys(const struct pd_rule *rule, uint32_t app, struct bytes prefix,
                     struct bytes from, struct bytes to)
{
    struct buf key = { 0 };
    size_t i = count_bounds_up_to(rule, make_key(&key, app, prefix, from));
    bool has = i % 2 == 1 && bytes_compare(make_key(&key, app, prefix, to), bound_of(rule, i)) <= 0;
    buf_free(&key);
    return has;
}

/* Returns true if the rule has the entries of all rows that it has. */
static bool has_entries(const struct pd_rule *rule, uint32_t app, const struct value *index)
{
    const struct bytes last = BYTES("\xff"), /* no part of a key begins with this byte */
        rows = value_get_bytes(index, "rows", NONE),
                       entries = value_get_bytes(index, "prefix", NONE);
    struct buf keys[2] = { 0 };
    const struct bytes start = make_key(&keys[0], app, rows, NONE),
                       end = make_key(&keys[1], app, rows, last);
    bool has = true;
    for (size_t i = count_bounds_up_to(rule, start) / 2 * 2;
         has && i <= rule->gap_keys && bytes_compare(bound_of(rule, i), end) < 0; i += 2) {
        struct bytes from = bound_of(rule, i), to = bound_of(rule, i + 1);
        bool by_tenant = value_get_bool(index, "begins_with_tenant", false);
        from = by_tenant && bytes_compare(from, start) > 0
                   ? bytes_from(from.data + start.len, from.len - start.len)
                   : NONE;
        to = by_tenant && bytes_compare(to, end) < 0
                 ? bytes_from(to.data + start.len, to.len - start.len)
                 : last;
        has = has_keys(rule, app, entries, from, to);
    }
    buf_free(&keys[0]);
    buf_free(&keys[1]);
    return has;
}

/* ---- Checks ---- */

static err_t name_uncovered(const struct pd_rule *rule, const struct value *index, struct err *e)
{
    struct bytes name = value_get_bytes(rule->fields, "name", NONE),
                 table = value_get_bytes(index, "table", NONE),
                 own = value_get_bytes(index, "name", NONE),
                 tenant = value_get_bytes(index, "tenant", NONE);
    if (value_get_bool(index, "begins_with_tenant", false))
        return err_set(
            e, ERR_FAILED_PRECONDITION,
            "rule %.*s covers a tenant's rows, but not their values in the index "
            "%.*s.%.*s: add '%.*s' to `indexes` in the rule's scope, and push the policy",
            TEXT_OF(name), TEXT_OF(table), TEXT_OF(own), TEXT_OF(own));
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "rule %.*s covers a tenant's rows, but not their values in the index %.*s.%.*s: "
                   "let the index begin with the field %.*s and add it to `indexes` in the rule's "
                   "scope, or let the rule cover the whole table",
                   TEXT_OF(name), TEXT_OF(table), TEXT_OF(own), TEXT_OF(tenant));
}

/* Checks a rule against those of `indexes` that are not in `known`. */
static err_t check_indexes(const struct pd_rule *rule, const struct value *tables, uint32_t app,
                           const struct value *indexes, const struct value *known, struct err *e)
{
    for (size_t i = 0; i < count_items(indexes); i++) {
        const struct value *index = &indexes->items[i];
        if (has_item(tables, value_get(index, "rows")) && !has_entries(rule, app, index) &&
            !has_item(known, index))
            return name_uncovered(rule, index, e);
    }
    return ERR_OK;
}

err_t pd_tenant_indexes_check_rule(const struct pd *pd, const struct pd_rule *rule, struct err *e)
{
    const struct value *tables = value_get(rule->fields, "tenant_tables");
    struct bytes from = bound_of(rule, 0), to = bound_of(rule, rule->gap_keys + 1);
    uint32_t first = from.len >= 4 ? load_u32_be(from.data) : 0,
             last = to.len >= 4 ? load_u32_be(to.data) : 0;
    err_t rc = ERR_OK;
    for (size_t i = 0; rc == ERR_OK && tables != NULL && i < pd->apps.count; i++) {
        const struct pd_history *h = &pd->apps.items[i];
        if (h->app >= first && h->app <= last && !h->is_dropped)
            rc = check_indexes(rule, tables, h->app, indexes_in_force(h), /* known */ NULL, e);
    }
    return rc;
}

err_t pd_tenant_indexes_check_app(const struct pd *pd, const struct pd_rules *table, uint32_t app,
                                  const struct value *indexes, struct err *e)
{
    const struct value *known = indexes_in_force(pd_history_of(pd, app));
    err_t rc = ERR_OK;
    for (size_t i = 0; rc == ERR_OK && table != NULL && i < table->count; i++)
        rc = check_indexes(&table->items[i], value_get(table->items[i].fields, "tenant_tables"),
                           app, indexes, known, e);
    return rc;
}
