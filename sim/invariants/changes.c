/* The change log (region/change_log.h) has what each batch wrote, and claims to be complete only where it is. */
#include "invariants_int.h"

#include "backup/change.h"

static bool have_same_key(const struct backup_row *a, const struct backup_row *b)
{
    return !backup_is_setting(a) && backup_row_is_raw(a) == backup_row_is_raw(b) &&
           a->ns == b->ns && bytes_equal(a->key, b->key);
}

static bool have_same_value(const struct backup_row *a, const struct backup_row *b)
{
    return a->kind == b->kind && a->version == b->version && bytes_equal(a->value, b->value);
}

/* Returns the row that a backup would have of a key. */
static struct backup_row row_as_of(const struct watched *w, uint64_t version, const struct row *row)
{
    struct bytes stored = model_get(w->model->rows, version, row->family, row->key);
    bool is_raw = row->family == ENGINE_DEFAULT;
    struct backup_row ret = { .kind = is_raw ? BACKUP_RAW : BACKUP_VERSIONED,
                              .ns = load_u32_be(row->key.data),
                              .key = after(row->key, LAYOUT_KEY_HEAD),
                              .value = stored };
    if (stored.data == NULL)
        ret.kind = is_raw ? BACKUP_NO_RAW : BACKUP_NO_VERSIONED;
    else if (!is_raw)
        must(layout_take_cas_value(stored, &ret.version, &ret.value));
    return ret;
}

static void check_last_change(struct watched *w, const struct row *row)
{
    struct backup_row now = row_as_of(w, NEWEST, row);
    struct backup_change change, last = { .row = row_as_of(w, w->model->version - 1, row) };
    for (struct bytes rest = buf_bytes(&w->rs->change_log.batch);
         backup_change_take(&rest, &change);)
        if (have_same_key(&change.row, &now) && !have_same_value(&change.row, &last.row))
            last = change; /* whether a row is repeated depends on where a replica's batches end */
    REQUIRE_ROW(w, row->family, row->key,
                last.row.kind == BACKUP_DELETED ? now.kind == BACKUP_NO_VERSIONED
                                                : have_same_value(&last.row, &now),
                "a key's last change in the change log is its row");
    if (last.stamp == 0)
        return;
    struct buf *sample = &w->all->samples[__builtin_ctzll(++w->all->sampled) % SAMPLES];
    buf_clear(sample);
    backup_change_put(sample, &last);
}

void invariants_of_changes_in_batch(struct watched *w, struct bytes keys)
{
    enum { KEYS_MAX = 16 }; /* each costs a pass over the batch */
    struct row row;
    for (unsigned count = 0; count < KEYS_MAX && chunk_take_row(&keys, &row); count++)
        if (row.family <= ENGINE_CAS && !invariants_in_hole(w, row.family, row.key))
            check_last_change(w, &row);
}

static void note_span(void *is_complete, const struct region_changes_span *span)
{
    *(bool *)is_complete = span->state == REGION_CHANGES_WHOLE;
}

/* Surveys one region, and leaves no trace: a survey opens missing links, and caches safe times. */
static bool claims_to_have(struct region *r, uint64_t stamp)
{
    struct region_store *rs = r->rs;
    const struct region_ranges ranges = rs->ranges;
    const struct region_safe safe = r->safe;
    bool is_complete = false;
    unsigned linked = 1;
    for (size_t i = 0; i < rs->links.count; i++)
        linked += region_meta_peer(&r->meta, rs->links.items[i]->store) != RAFT_NONE;
    if (linked < r->meta.conf.n)
        return false;
    rs->ranges = (struct region_ranges){ &r->range, .count = 1 };
    region_change_log_survey(rs, stamp - 1, stamp, note_span, &is_complete);
    rs->ranges = ranges;
    r->safe = safe;
    return is_complete;
}

static bool has_change(struct watched *w, const struct backup_change *wanted)
{
    struct region_changes_cursor cursor = region_change_log_cursor(w->rs, wanted->stamp - 1);
    struct backup_change change;
    for (struct bytes some; region_change_log_read(w->rs, &cursor, &some);)
        for (cursor.position += some.len; backup_change_take(&some, &change); w->changes_at++)
            if (change.stamp == wanted->stamp && have_same_key(&change.row, &wanted->row))
                return true;
    return false;
}

void invariants_of_changes(struct watched *w)
{
    enum { CHANGES_PER_TURN = 2 };
    if (w->rs->change_log.id == 0 || w->all->may_diverge ||
        w->turns * CHANGES_PER_TURN < w->changes_at)
        return;
    w->changes_at = w->turns * CHANGES_PER_TURN;
    for (unsigned i = 0; i < SAMPLES; i++) {
        struct bytes sample = buf_bytes(&w->all->samples[i]);
        struct backup_change change;
        if (!backup_change_take(&sample, &change))
            continue;
        struct region *r = region_at(w->rs, change.row.ns, change.row.key);
        if (r != NULL && claims_to_have(r, change.stamp))
            REQUIRE(w, r->meta.id, has_change(w, &change),
                    "a change log that claims to be complete has what any replica has applied");
    }
}
