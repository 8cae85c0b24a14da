/* The change log (storage/changes.h) has what each batch wrote, claims to be complete only where it is, and
 * keeps its files over a power cut. */
#include "invariants_int.h"

#include "backup/change.h"
#include "disk_int.h"
#include "txn/row.h"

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
    for (struct bytes rest = buf_bytes(&w->store->changes.batch);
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

static void note_decisions(struct invariants *all, struct bytes changes)
{
    struct backup_change change;
    struct txn_row row;
    while (backup_change_take(&changes, &change))
        if (change.row.kind == BACKUP_VERSIONED && change.row.ns >= all->first_txn_ns &&
            change.row.ns <= all->last_txn_ns &&
            txn_row_decode(change.row.version, change.row.value, &row) && row.lock.commit != 0 &&
            map_get_u64(&all->decided, row.lock.attempt) == NULL) {
            must(map_put_u64(&all->decided, row.lock.attempt, all, NULL));
            all->last_decision =
                change.stamp > all->last_decision ? change.stamp : all->last_decision;
        }
}

uint64_t invariants_last_decision(const struct invariants *all)
{
    return all != NULL ? all->last_decision : 0;
}

void invariants_of_changes_in_batch(struct watched *w, struct bytes keys)
{
    enum { KEYS_MAX = 16 }; /* each costs a pass over the batch */
    struct row row;
    note_decisions(w->all, buf_bytes(&w->store->changes.batch));
    for (unsigned count = 0; count < KEYS_MAX && chunk_take_row(&keys, &row); count++)
        if (row.family <= ENGINE_CAS && !invariants_in_hole(w, row.family, row.key))
            check_last_change(w, &row);
}

struct claim {
    const struct backup_change *change;
    bool is_made;
};

static void note_span(void *user, const struct region_changes_span *span)
{
    struct claim *claim = user;
    claim->is_made |= span->state == REGION_CHANGES_WHOLE &&
                      storage_range_has(&span->keys, claim->change->row.ns, claim->change->row.key);
}

/* Surveys the region of the change, if the store has it, and the replicas that have left. Leaves no trace: a survey
 * opens missing links, and caches safe times. */
static bool claims_to_have(struct region_store *rs, const struct backup_change *change)
{
    struct region *r = region_at(rs, change->row.ns, change->row.key);
    const struct region_ranges ranges = rs->ranges;
    struct claim claim = { change, .is_made = false };
    struct region_safe safe = { 0 };
    unsigned linked = 1;
    for (size_t i = 0; r != NULL && i < rs->links.count; i++)
        linked += region_meta_peer(&r->meta, rs->links.items[i]->store) != RAFT_NONE;
    rs->ranges = (struct region_ranges){ 0 };
    if (r != NULL && linked >= r->meta.conf.n) {
        rs->ranges = (struct region_ranges){ &r->range, .count = 1 };
        safe = r->safe;
    }
    region_change_log_survey(rs, change->stamp - 1, change->stamp, note_span, note_span, &claim);
    if (rs->ranges.count > 0)
        r->safe = safe;
    rs->ranges = ranges;
    return claim.is_made;
}

/* Reads the disk directly, which takes no time and meets no fault. A damaged file may have had the change. */
static bool block_has(struct watched *w, const struct changes_block *b,
                      const struct backup_change *wanted)
{
    struct bytes in = buf_bytes(&b->records), skipped;
    struct backup_change change;
    struct buf file = { 0 };
    bool has = false;
    if (b->offset < w->store->changes.written) {
        uint64_t at;
        char *path = changes_path_at(&w->store->changes, b->offset, &at);
        has = sim_disk_read_file(sim_world_disk(w->world), path, &file) != ERR_OK;
        in = buf_bytes(&file);
        has = has || !take_bytes(&in, at, &skipped) || in.len < b->end - b->offset;
        in.len = b->end - b->offset;
        free(path);
    }
    for (; !has && in.len > 0; w->changes_at++)
        has = !changes_take_record(&in, b->end - in.len, &change) ||
              (change.stamp == wanted->stamp && have_same_key(&change.row, &wanted->row));
    w->changes_at += file.len / 1024;
    buf_free(&file);
    return has;
}

static bool has_change(struct watched *w, const struct backup_change *wanted)
{
    const struct changes *c = &w->store->changes;
    for (size_t i = 0; i < c->block_count; i++)
        if (c->blocks[i].oldest <= wanted->stamp && wanted->stamp <= c->blocks[i].newest &&
            block_has(w, &c->blocks[i], wanted))
            return true;
    return false;
}

static bool has_durable_name(struct sim_disk *disk, const char *path)
{
    char name[256];
    struct disk_inode *dir = disk_find_parent(disk, path, name);
    return disk_names_get(&dir->durable_names, name) == disk_find(disk, path);
}

/* Another replica would cover the loss, so no follower of changes notices it. A run may have removed a file, and a
 * failed sync before the start leaves bytes that only seem to be on the disk. */
static void check_files(struct watched *w)
{
    const struct changes *c = &w->store->changes;
    struct sim_disk *disk = sim_world_disk(w->world);
    uint64_t at, end;
    for (const struct changes_file *f = c->files; f != NULL && f < c->files + c->file_count; f++) {
        if (f->end <= f->offset || f->end <= changes_start(c))
            continue;
        char *path = changes_path_at(c, f->offset, &at);
        const struct disk_inode *file = disk_find(disk, path);
        REQUIRE(w, 0,
                file == NULL || file->diverged ||
                    (file->durable.len >= f->end - f->offset && has_durable_name(disk, path) &&
                     has_durable_name(disk, c->path)),
                "changes leave the memory only when their file survives a power cut");
        free(path);
    }
    struct bytes state = model_get(engine_mem_rows(w->store->engine), model_durable(w->model),
                                   ENGINE_TICK, BYTES(CHANGES_STATE_KEY));
    REQUIRE(w, 0, !take_u64(&state, &end) || end <= c->written || c->has_failed || c->had_no_room,
            "changes are in their files before their rows survive a crash");
}

void invariants_of_changes(struct watched *w)
{
    enum { CHANGES_PER_TURN = 2 };
    if (w->store->changes.id == 0 || w->all->may_diverge ||
        w->turns * CHANGES_PER_TURN < w->changes_at)
        return;
    w->changes_at = w->turns * CHANGES_PER_TURN + w->store->changes.file_count;
    check_files(w);
    for (unsigned i = 0; i < SAMPLES; i++) {
        struct bytes sample = buf_bytes(&w->all->samples[i]);
        struct backup_change change;
        if (!backup_change_take(&sample, &change))
            continue;
        if (claims_to_have(w->rs, &change))
            REQUIRE(w, 0, has_change(w, &change),
                    "a change log that claims to be complete has what any replica has applied");
    }
}
