#include "pd/tenant_indexes.h"

#include "base/codec.h"
#include "base/must.h"
#include "pd_int.h"

#define NONE       ((struct bytes){ 0 })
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

/* Returns a field of what it knows about the revision in force: `declared`, or the report `replaced`. NULL: nothing. */
static const struct value *known_of(const struct pd_history *h, const char *name)
{
    bool is_known = h->indexes_stamp == pd_revision_stamp(pd_history_last(h));
    return is_known && !h->is_dropped ? value_get(&h->indexes, name) : NULL;
}

uint32_t pd_tenant_indexes_next_unknown(const struct pd *pd)
{
    for (const struct pd_history *h = pd->apps.items; h < pd->apps.items + pd->apps.count; h++)
        if (!h->is_dropped && known_of(h, "declared") == NULL)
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
    if (known_of(h, "declared") != NULL)
        return;
    value_put_map(&h->indexes);
    value_put_copy(value_set(&h->indexes, "declared"), indexes);
    h->indexes_stamp = pd_revision_stamp(revision);
}

void pd_tenant_indexes_note_replaced(struct pd *pd, uint32_t app, uint64_t revision,
                                     const struct value *report)
{
    const struct pd_history *h = pd_history_of(pd, app);
    if (pd_revision_number(pd_history_last(h)) == revision && known_of(h, "declared") != NULL)
        value_put_copy(value_set(&pd_history_to_change(pd, app)->indexes, "replaced"), report);
}

/* ---- The keys of a rule ---- */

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
    struct buf keys[2] = { 0 };
    bool has = pd_rule_has_keys(rule, make_key(&keys[0], app, prefix, from),
                                make_key(&keys[1], app, prefix, to));
    buf_free(&keys[0]);
    buf_free(&keys[1]);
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
    for (size_t i = pd_rule_count_bounds(rule, start) / 2 * 2;
         has && i <= rule->gap_keys && bytes_compare(pd_rule_bound(rule, i), end) < 0; i += 2) {
        struct bytes from = pd_rule_bound(rule, i), to = pd_rule_bound(rule, i + 1);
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

static bool is_of_tenant_table(const struct value *index, const struct pd_rule *rule)
{
    return has_item(value_get(rule->fields, "tenant_tables"), value_get(index, "rows"));
}

static err_t check_index(const struct pd_rule *rule, uint32_t app, const struct value *index,
                         struct err *e)
{
    return is_of_tenant_table(index, rule) && !has_entries(rule, app, index)
               ? name_uncovered(rule, index, e)
               : ERR_OK;
}

static err_t check_replaced(const struct pd_rule *rule, uint32_t app, const struct value *index,
                            struct err *e)
{
    struct bytes name = value_get_bytes(rule->fields, "name", NONE),
                 table = value_get_bytes(index, "table", NONE),
                 own = value_get_bytes(index, "name", NONE),
                 fields = value_get_bytes(index, "signature", NONE);
    if (check_index(rule, app, index, /* e */ NULL) == ERR_OK)
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "rule %.*s covers a tenant's rows, but not their values in the replaced index "
                   "%.*s.%.*s (%.*s), which is still written: push the policy when `flotilla app "
                   "status` shows that the table's indexes are ready",
                   TEXT_OF(name), TEXT_OF(table), TEXT_OF(own), TEXT_OF(fields));
}

static bool is_on_forbidden_store(const struct pd_rules *t, const struct pd_rule *rule,
                                  const struct pd_region_view *r)
{
    size_t first = pd_rules_find(t, r->start_key);
    bool is = false;
    for (const struct pd_peer_view *p = r->peers; p < r->peers + r->peer_count; p++) {
        struct bytes answers = rule->answers[p->learner ? PD_AS_LEARNER : PD_AS_VOTER];
        size_t column = pd_rules_column(t, p->store);
        is = is || (column < answers.len && answers.data[column] != 0);
    }
    return is && pd_rules_cover(t, rule, first, pd_rules_end(t, first, r));
}

/* Checks that the regions for the entries of a new index are where a rule in force allows them. */
static err_t check_regions(const struct pd *pd, const struct pd_rule *rule, uint32_t app,
                           const struct value *index, struct err *e)
{
    struct bytes prefix = value_get_bytes(index, "prefix", NONE),
                 name = value_get_bytes(rule->fields, "name", NONE),
                 own = value_get_bytes(index, "name", NONE);
    struct buf key = { 0 };
    const struct pd_region *first =
        pd_regions_find_by_key(&pd->regions, make_key(&key, app, prefix, NONE));
    struct bytes end = make_key(&key, app, prefix, BYTES("\xff"));
    err_t rc = ERR_OK;
    for (size_t i = first != NULL ? pd_regions_index(&pd->regions, first) : SIZE_MAX;
         rc == ERR_OK && i < pd->regions.count &&
         bytes_compare(pd->regions.items[i]->view.start_key, end) < 0;
         i++)
        if (!pd->regions.items[i]->forced &&
            is_on_forbidden_store(pd->rules.table, rule, &pd->regions.items[i]->view))
            rc = err_set(e, ERR_FAILED_PRECONDITION,
                         "the entries of the new index %.*s would reach a store that rule %.*s "
                         "forbids: try again when `flotilla policy rules` says that it holds",
                         TEXT_OF(own), TEXT_OF(name));
    buf_free(&key);
    return rc;
}

/* Returns true if the rule names a tenant, and may have keys of the app. */
static bool may_name_tenant_of(const struct pd_rule *rule, uint32_t app)
{
    struct bytes from = pd_rule_bound(rule, 0), to = pd_rule_bound(rule, rule->gap_keys + 1);
    return value_get(rule->fields, "tenant_tables") != NULL && to.len >= 4 &&
           app <= load_u32_be(to.data) && (from.len < 4 || app >= load_u32_be(from.data));
}

static bool is_in_force(const struct pd *pd, const struct pd_rule *rule)
{
    for (size_t i = 0; pd->rules.table != NULL && i < pd->rules.table->count; i++)
        if (value_equal(pd->rules.table->items[i].fields, rule->fields))
            return true;
    return false;
}

static bool matters_for(const struct pd *pd, const struct pd_rules *table,
                        const struct pd_history *h)
{
    const struct value *declared = known_of(h, "declared");
    for (const struct pd_rule *rule = table->items; rule < table->items + table->count; rule++)
        for (size_t k = 0; k < count_items(declared) && may_name_tenant_of(rule, h->app); k++)
            if (is_of_tenant_table(&declared->items[k], rule) &&
                (table == pd->rules.table || !is_in_force(pd, rule)))
                return true;
    return false;
}

uint32_t pd_tenant_indexes_next_changing(const struct pd *pd, const struct pd_rules *table,
                                         uint32_t after, uint64_t *revision)
{
    const struct pd_history *next = NULL;
    for (const struct pd_history *h = pd->apps.items; h < pd->apps.items + pd->apps.count; h++)
        if (table != NULL && h->app > after && (next == NULL || h->app < next->app) &&
            !value_get_bool(known_of(h, "replaced"), "is_final", false) &&
            matters_for(pd, table, h))
            next = h;
    *revision = next != NULL ? pd_revision_number(pd_history_last(next)) : 0;
    return next != NULL ? next->app : PD_POLICY;
}

err_t pd_tenant_indexes_check_rule(const struct pd *pd, const struct pd_rule *rule, struct err *e)
{
    bool names_tenant = value_get(rule->fields, "tenant_tables") != NULL;
    err_t rc = ERR_OK;
    for (size_t i = 0; rc == ERR_OK && names_tenant && i < pd->apps.count; i++) {
        const struct pd_history *h = &pd->apps.items[i];
        if (!may_name_tenant_of(rule, h->app))
            continue;
        const struct value *declared = known_of(h, "declared"),
                           *replaced = value_get(known_of(h, "replaced"), "indexes");
        for (size_t k = 0; rc == ERR_OK && k < count_items(declared); k++)
            rc = check_index(rule, h->app, &declared->items[k], e);
        for (size_t k = 0; rc == ERR_OK && k < count_items(replaced); k++)
            rc = check_replaced(rule, h->app, &replaced->items[k], e);
    }
    return rc;
}

err_t pd_tenant_indexes_check_app(const struct pd *pd, const struct pd_rules *table, uint32_t app,
                                  const struct value *indexes, struct err *e)
{
    const struct value *known = known_of(pd_history_of(pd, app), "declared");
    err_t rc = ERR_OK;
    /* The writes to a new namespace wait for its regions anyway. */
    bool checks_regions = table == pd->rules.table && pd_revisions_has_app(pd, app);
    for (size_t k = 0; table != NULL && k < count_items(indexes); k++) {
        const struct value *index = &indexes->items[k];
        size_t count = has_item(known, index) ? 0 : table->count;
        for (size_t i = 0; rc == ERR_OK && i < count; i++) {
            rc = check_index(&table->items[i], app, index, e);
            if (rc == ERR_OK && checks_regions && is_of_tenant_table(index, &table->items[i]))
                rc = check_regions(pd, &table->items[i], app, index, e);
        }
    }
    return rc;
}
