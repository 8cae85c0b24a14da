/* Replaces a damaged engine by one that has all its readable rows, and holes for the others (damage.h).
 *
 *   old   [ a .. f ][ g .. X .. p ][ q .. z ]     X: a damaged block
 *   new   [ a .. f ]               [ q .. z ]     1. a clone, which shares all other files
 *   new   [ a .. f ][ g ..) (.. p ][ q .. z ]     2. in the span of the missing file, it gets the old rows
 *
 * If no clone can be made, the new engine begins empty, and gets all rows. If the old one does not open, or has lost
 * applied indexes, the new one gets only the saved metas (saved_metas.c), and all keys are a hole. If the store
 * has the only voter of a region, all old files then go to db/waiting instead (waiting.h).
 *
 * The directory db/ may be a volume, so the engines change places inside of it:
 *
 *   db/new is built --> db/ready: old files go to db/abandoned-ID, db/damaged-ID --> db/moving: its files go to db/
 *
 * A start deletes db/new, and continues the other steps. */
#include <assert.h>

#include "abandoned.h"
#include "base/codec.h"
#include "base/duration.h"
#include "base/must.h"
#include "chunk.h"
#include "engine/engine_front.h"
#include "start_cases.h"
#include "storage/waiting.h"
#include "store/store_int.h"

enum {
    BATCH_BYTES = 1 << 20,
    CLONES_MAX = 32,  /* each further one leaves out another damaged file */
    READ_S = 10,      /* for finding other damaged files, each of which would cost a restart */
    PREFIX_MAX = 256, /* of a key, in the search for the end of the damage */
    /* Limits of narrow_holes(). Each key that it saves splits a hole, and every read looks at all holes. */
    LOOKUPS_MAX = 10000,
    NARROWED_BYTES_MAX = 512 << 10,
    IDS_MAX = 10000, /* of regions in one hole, whose states are looked up */
};

struct salvage {
    struct storage *store;
    const struct engine_ops *ops;
    char *path;               /* of the new engine */
    struct engine *old, *new; /* `old` NULL: it cannot be opened */
    struct engine_batch *batch;
    uint64_t reads_until;           /* env_now() until which it looks for damage in other files */
    enum engine_family read_family; /* with `read_key`: how far that search has come */
    struct buf read_key;
    bool is_clone;
    bool has_waiting;        /* a region needs the old engine */
    bool lacks_order;        /* it only finds out whether the store could be filled again */
    struct buf spans, holes; /* `spans`: where the new engine has wrong rows */
};

static bool needs_order(const struct salvage *s, const char *error)
{
    return !engine_proves_damage(error) && !store_has_order_for(s->store, error);
}

/* ---- Rows ---- */

static err_t write_batch(struct salvage *s, size_t bytes_min, struct err *e)
{
    uint64_t last = 0;
    if (s->ops->batch_bytes(s->batch) < bytes_min)
        return ERR_OK;
    err_t rc = s->ops->last(s->new, &last, e);
    if (rc == ERR_OK)
        rc = s->ops->write(s->new, s->batch, last + 1, e);
    s->ops->batch_clear(s->batch);
    return rc;
}

/* A scan, and the row at which it stands. */
struct cursor {
    struct engine_iter *iter;
    struct bytes key, value;
    bool has_row;
    err_t rc;
};

static void advance(const struct salvage *s, struct cursor *c, struct err *e)
{
    c->has_row = s->ops->iter_next(c->iter, &c->key, &c->value);
    if (!c->has_row)
        c->rc = s->ops->iter_error(c->iter, e);
}

/* `engine` NULL: the scan has no rows. */
static struct cursor open_cursor(const struct salvage *s, struct engine *engine,
                                 const struct range_part *part, bool down, struct err *e)
{
    struct cursor c = { 0 };
    if (engine != NULL)
        c.rc = (down ? s->ops->scan_down : s->ops->scan)(engine, part->family, part->start,
                                                         part->end, &c.iter, e);
    if (c.iter != NULL)
        advance(s, &c, e);
    return c;
}

/* Makes the rows of the new engine equal to those of `from`, until the part ends or `from` is damaged. Then sets
 * `*is_damaged`. If it has passed rows, `reached` gets the bound at which the others begin. */
static err_t mirror(struct salvage *s, struct engine *from, const struct range_part *part,
                    bool down, struct buf *reached, bool *is_damaged, struct err *e)
{
    struct cursor old = open_cursor(s, from, part, down, e),
                  new = open_cursor(s, s->new, part, down, e);
    err_t rc = ERR_OK;
    while (rc == ERR_OK && old.rc == ERR_OK && new.rc == ERR_OK && (old.has_row || new.has_row)) {
        int order = !old.has_row   ? 1
                    : !new.has_row ? -1
                    : down         ? bytes_compare(new.key, old.key)
                                   : bytes_compare(old.key, new.key);
        if (order > 0) /* a missing file had deleted this row */
            s->ops->del(s->batch, part->family, new.key);
        else if (order < 0 || !bytes_equal(old.value, new.value))
            s->ops->put(s->batch, part->family, old.key, old.value);
        if (order >= 0)
            advance(s, &new, e);
        if (order <= 0) {
            buf_clear(reached);
            must_append(reached, old.key);
            must_append(reached, bytes_from("", !down));
            advance(s, &old, new.rc == ERR_OK ? e : NULL);
        }
        rc = write_batch(s, BATCH_BYTES, e);
    }
    s->ops->iter_close(old.iter);
    s->ops->iter_close(new.iter);
    *is_damaged = old.rc == ERR_CORRUPTION;
    if (rc == ERR_OK && new.rc == ERR_OK &&*is_damaged && needs_order(s, e->msg))
        return ERR_UNAVAILABLE;
    if (rc == ERR_OK)
        rc = new.rc != ERR_OK ? new.rc : *is_damaged ? ERR_OK : old.rc;
    return rc == ERR_OK ? write_batch(s, /* bytes_min */ 0, e) : rc;
}

/* Finds a key soon after the start of `rest` from which on the old engine can be read. It tries the prefixes of that
 * start, the longest first, with a greater last byte. Leaves `ret` empty if there is none. */
static void find_readable(const struct salvage *s, const struct range_part *rest, struct buf *ret)
{
    uint8_t key[PREFIX_MAX];
    for (size_t len = rest->start.len < PREFIX_MAX ? rest->start.len : PREFIX_MAX; len > 0; len--)
        for (unsigned step = 1; rest->start.data[len - 1] + step <= UINT8_MAX; step *= 2) {
            struct range_part after = { rest->family, bytes_from(key, len), rest->end };
            memcpy(key, rest->start.data, len);
            key[len - 1] = (uint8_t)(key[len - 1] + step);
            if (after.end.data != NULL && bytes_compare(after.start, after.end) >= 0)
                return;
            struct cursor c = open_cursor(s, s->old, &after, /* down */ false, NULL);
            s->ops->iter_close(c.iter);
            if (c.rc == ERR_OK) {
                must_append(ret, after.start);
                return;
            }
        }
}

/* The damage begins with the part. Takes the rows behind it, from the last one down, and makes a hole of the rest.
 *
 * Users' rows of the other files stay in the hole, in case the loss is accepted. One block of level 0 can span all
 * keys, and have replaced only a few. */
static err_t cut_out_damage(struct salvage *s, struct range_part part, struct err *e)
{
    struct buf reached = { 0 };
    struct err lost;
    bool is_damaged;
    err_t rc = mirror(s, s->old, &part, /* down */ true, &reached, &is_damaged, e);
    if (reached.len > 0)
        part.end = buf_bytes(&reached);
    if (rc == ERR_OK && is_damaged && holes_add(&s->holes, &part)) {
        (void)holes_error(&part, &lost);
        if (part.family != ENGINE_TICK) /* copy_hidden_ranges() removes that hole */
            logger_error(s->store->log_to, "rows cannot be read",
                         logger_text("family", engine_family_name(part.family)), logger_err(&lost));
        if (!range_part_is_bulk(&part))
            rc = mirror(s, /* no rows */ NULL, &part, /* down */ false, NULL, &is_damaged, e);
    }
    buf_free(&reached);
    return rc;
}

static err_t salvage_span(struct salvage *s, const struct range_part *span, struct err *e)
{
    struct buf from = { 0 }, reached = { 0 };
    bool is_damaged;
    err_t rc;
    must_append(&from, span->start);
    do {
        struct range_part rest = { span->family, buf_bytes(&from), span->end };
        buf_clear(&reached);
        must_append(&reached, rest.start);
        rc = mirror(s, s->old, &rest, /* down */ false, &reached, &is_damaged, e);
        buf_clear(&from);
        if (rc != ERR_OK || !is_damaged)
            break;
        rest.start = buf_bytes(&reached);
        find_readable(s, &rest, &from);
        if (from.len > 0)
            rest.end = buf_bytes(&from);
        rc = cut_out_damage(s, rest, e);
    } while (rc == ERR_OK && from.len > 0);
    buf_free(&from);
    buf_free(&reached);
    return rc;
}

/* ---- Rows whose keys are known ----
 *
 * A scan reads all files. A get ends at the newest one that has the key, and filters let it pass most others. */

/* ERR_CORRUPTION: the key is lost. */
static err_t copy_row(struct salvage *s, enum engine_family family, struct bytes key, struct err *e)
{
    struct buf value = { 0 };
    err_t rc = s->ops->get(s->old, family, key, ENGINE_READ_DISK, &value, e);
    if (rc == ERR_OK)
        s->ops->put(s->batch, family, key, buf_bytes(&value));
    else if (rc == ERR_NOT_FOUND)
        s->ops->del(s->batch, family, key);
    buf_free(&value);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

/* The TSO window is the only row behind the tombstones. */
static err_t look_up_window(struct salvage *s, struct err *e)
{
    struct range_part hole, rest = { .family = ENGINE_META, .start = BYTES(LAYOUT_TOMBSTONES_END) };
    if (!holes_find(buf_bytes(&s->holes), &rest, /* down */ false, &hole))
        return ERR_OK;
    err_t rc = copy_row(s, ENGINE_META, BYTES(LAYOUT_TSO_KEY), e);
    if (rc == ERR_OK)
        (void)holes_remove(&s->holes, &rest);
    return rc == ERR_CORRUPTION ? ERR_OK : rc;
}

/* Removes the holes of `raft_state` if gets answer for all of them. The size of a region is measured again. */
static err_t look_up_states(struct salvage *s, struct err *e)
{
    static const enum layout_state kinds[] = { LAYOUT_APPLY_STATE, LAYOUT_META,
                                               LAYOUT_SNAPSHOT_HLC };
    struct range_part hole;
    err_t rc = ERR_OK;
    for (struct bytes rest = buf_bytes(&s->holes); rc == ERR_OK && holes_next(&rest, &hole);) {
        uint64_t first, last;
        uint8_t key[9];
        if (hole.family != ENGINE_RAFT_STATE)
            continue;
        if (!take_u64_be(&hole.start, &first) || !take_u64_be(&hole.end, &last) ||
            last - first > IDS_MAX)
            return ERR_OK;
        for (uint64_t i = 0; i <= last - first; i++)
            for (size_t k = 0; rc == ERR_OK && k < sizeof kinds / sizeof *kinds; k++) {
                layout_raft_state_key(first + i, kinds[k], key);
                rc = copy_row(s, ENGINE_RAFT_STATE, bytes_from(key, sizeof key), e);
            }
    }
    if (rc == ERR_OK)
        (void)holes_remove(&s->holes, &(struct range_part){ .family = ENGINE_RAFT_STATE });
    return rc == ERR_CORRUPTION ? ERR_OK : rc;
}

/* True if the saved metas show that no snapshot will heal any replica. */
static bool is_alone(struct salvage *s)
{
    struct saved_metas saved;
    uint64_t region;
    struct bytes meta;
    bool is_alone = store_read_metas(s->store, /* old */ NULL, &saved, NULL) == ERR_OK;
    while (is_alone && store_next_meta(&saved, &region, &meta))
        is_alone = !s->store->config.has_other_replicas(meta);
    buf_free(&saved.file);
    return is_alone;
}

/* Takes the keys of other files out of the holes, if the old engine still answers a get for them. The gaps between
 * them stay holes, because the keys of a lost block are not known. */
static err_t narrow_holes(struct salvage *s, struct err *e)
{
    struct buf wide = { 0 }, after = { 0 };
    struct range_part hole;
    unsigned lookups = 0;
    err_t rc = ERR_OK;
    must_append(&wide, buf_bytes(&s->holes));
    for (struct bytes rest = buf_bytes(&wide); rc == ERR_OK && holes_next(&rest, &hole);) {
        if (hole.family != ENGINE_DEFAULT && hole.family != ENGINE_CAS)
            continue;
        struct cursor c = open_cursor(s, s->new, &hole, /* down */ false, NULL);
        for (; rc == ERR_OK && c.has_row && lookups++ < LOOKUPS_MAX &&
               s->holes.len < NARROWED_BYTES_MAX;
             advance(s, &c, NULL)) {
            if (copy_row(s, hole.family, c.key, NULL) != ERR_OK)
                continue;
            buf_clear(&after);
            must_append(&after, c.key);
            must_append(&after, bytes_from("", 1));
            (void)holes_remove(&s->holes,
                               &(struct range_part){ hole.family, c.key, buf_bytes(&after) });
            rc = write_batch(s, BATCH_BYTES, e);
        }
        s->ops->iter_close(c.iter);
    }
    buf_free(&wide);
    buf_free(&after);
    return rc;
}

/* ---- The new engine ---- */

static void add_family(struct buf *parts, enum engine_family family)
{
    (void)holes_add(parts, &(struct range_part){ .family = family });
}

/* Makes a hole of the deduplication records of all regions up to this one. Holes in the keys are not enough: after a
 * merge with a healed region, a split can leave a half that has no such hole. */
static void lose_records(struct salvage *s, uint64_t region)
{
    uint8_t end[8];
    store_u64_be(end, region + 1);
    (void)holes_add(
        &s->holes, &(struct range_part){ ENGINE_SESSIONS, BYTES(""), bytes_from(end, sizeof end) });
}

/* Puts the saved metas into the batch. Beside old rows they must be exact. Without old rows, the regions that have
 * no other replica wait: but not all of them, and not while others do. ERR_DATA_LOSS: that is not so. */
static err_t put_saved_metas(struct salvage *s, struct err *e)
{
    struct saved_metas saved;
    uint64_t alone = 0;
    bool can_heal = false;
    err_t rc = store_read_metas(s->store, s->old, &saved, e);
    if (rc == ERR_NOT_FOUND || rc == ERR_CORRUPTION || (rc == ERR_OK && s->old && !saved.is_exact))
        rc = err_set(e, ERR_DATA_LOSS, "the store has no other record of its regions");
    for (struct row row; rc == ERR_OK && chunk_take_row(&saved.rows, &row);) {
        uint64_t region;
        enum layout_state kind;
        s->ops->put(s->batch, ENGINE_RAFT_STATE, row.key, row.value);
        if (s->old != NULL || layout_take_raft_state_key(row.key, &region, &kind) != ERR_OK ||
            kind != LAYOUT_META)
            continue;
        lose_records(s, region);
        if (s->store->config.has_other_replicas(row.value))
            can_heal = true;
        else
            alone = region;
    }
    s->has_waiting = alone != 0;
    if (rc == ERR_OK && s->has_waiting && (rc = store_find_waiting(s->store, e)) == ERR_OK &&
        (!can_heal || s->store->waiting.exists))
        rc = err_set(e, ERR_DATA_LOSS, "region %llu has no other replica%s",
                     (unsigned long long)alone,
                     can_heal ? ", and db/" STORAGE_WAITING " has an earlier engine" : "");
    buf_free(&saved.file);
    return rc == ERR_OK ? write_batch(s, /* bytes_min */ 0, e) : rc;
}

/* Writes the holes of the old engine together with the new ones. */
static err_t put_holes(struct salvage *s, struct err *e)
{
    struct buf earlier = { 0 };
    struct range_part hole;
    err_t rc = s->ops->get(s->new, ENGINE_RAFT_STATE, BYTES(LAYOUT_HOLES_KEY), ENGINE_READ_DISK,
                           &earlier, e);
    for (struct bytes rest = buf_bytes(&earlier); holes_next(&rest, &hole);)
        (void)holes_add(&s->holes, &hole);
    buf_free(&earlier);
    if (s->holes.len > 0)
        s->ops->put(s->batch, ENGINE_RAFT_STATE, BYTES(LAYOUT_HOLES_KEY), buf_bytes(&s->holes));
    return rc == ERR_OK || rc == ERR_NOT_FOUND ? write_batch(s, /* bytes_min */ 0, e) : rc;
}

/* Makes a hole in the family `system` reach to its end. No start could load the later rows without the first one, and
 * a crash during healing may leave them without their hole. */
static err_t cut_off_system(struct salvage *s, struct err *e)
{
    struct range_part hole, rest = { .family = ENGINE_SYSTEM };
    bool is_damaged;
    if (!holes_find(buf_bytes(&s->holes), &rest, /* down */ false, &hole))
        return ERR_OK;
    rest.start = hole.start;
    err_t rc = mirror(s, /* no rows */ NULL, &rest, /* down */ false, NULL, &is_damaged, e);
    (void)holes_add(&s->holes, &rest);
    return rc;
}

static err_t fill_engine(struct salvage *s, struct err *e)
{
    struct bytes spans = buf_bytes(&s->spans);
    struct range_part span;
    err_t rc = ERR_OK;
    while (rc == ERR_OK && s->old != NULL && holes_next(&spans, &span))
        rc = salvage_span(s, &span, e);
    if (rc == ERR_OK)
        rc = cut_off_system(s, e);
    if (rc == ERR_OK)
        rc = look_up_window(s, e);
    if (rc == ERR_OK)
        rc = look_up_states(s, e);
    if (rc == ERR_OK && s->holes.len > 0 && is_alone(s))
        rc = narrow_holes(s, e);
    if (s->old == NULL) {
        add_family(&s->holes, ENGINE_DEFAULT);
        add_family(&s->holes, ENGINE_CAS);
        add_family(&s->holes, ENGINE_SYSTEM);
        add_family(&s->holes, ENGINE_RAFT_STATE); /* for store_skip_lost_entries() */
    }
    if (rc == ERR_OK &&
        (s->old == NULL ||
         holes_remove(&s->holes, &(struct range_part){ .family = ENGINE_RAFT_STATE })))
        rc = put_saved_metas(s, e);
    if (rc == ERR_OK && s->lacks_order)
        return ERR_UNAVAILABLE;
    if (rc == ERR_OK)
        rc = put_holes(s, e);
    return rc == ERR_OK ? store_keep_metas_exact(s->store, s->old, s->new, e) : rc;
}

/* Without a file of `tick`, old records of hidden ranges may be back. They must go before an open lets them hide rows.
 * An old end of the change log would hide that changes are missing. Batch numbers mean nothing after a start. */
static err_t copy_hidden_ranges(struct salvage *s, struct err *e)
{
    static const uint8_t bounds[] = { ENGINE_HIDDEN_MARK, ENGINE_HIDDEN_MARK + 1 };
    const struct range_part records = { ENGINE_TICK, bytes_from(bounds, 1),
                                        bytes_from(bounds + 1, 1) };
    s->ops->del(s->batch, ENGINE_TICK, BYTES(CHANGES_STATE_KEY));
    err_t rc = salvage_span(s, &records, e);
    (void)holes_remove(&s->holes, &records);
    return rc == ERR_OK ? write_batch(s, /* bytes_min */ 0, e) : rc;
}

/* Reads on from where the last clone has ended. ERR_CORRUPTION: this one has another damaged file. */
static err_t read_all(struct salvage *s, struct err *e)
{
    for (; s->read_family < ENGINE_FAMILIES; s->read_family++) {
        struct buf start = buf_take(&s->read_key);
        struct range_part rest = { .family = s->read_family, .start = buf_bytes(&start) };
        struct cursor c = open_cursor(s, s->new, &rest, /* down */ false, e);
        must_append(&s->read_key, rest.start);
        for (; c.has_row && env_now(s->store->env) < s->reads_until; advance(s, &c, e)) {
            buf_clear(&s->read_key);
            must_append(&s->read_key, c.key);
        }
        s->ops->iter_close(c.iter);
        buf_free(&start);
        if (c.rc != ERR_OK)
            return c.rc;
        buf_clear(&s->read_key);
    }
    return ERR_OK;
}

/* Opens the new engine, takes a step, and makes its result durable. */
static err_t with_new_engine(struct salvage *s, err_t (*step)(struct salvage *s, struct err *e),
                             struct err *e)
{
    struct engine_config config = s->store->config.engine_config;
    config.path = s->path;
    config.create = !s->is_clone;
    err_t rc = s->ops->open(s->store->env, &config, &s->new, e);
    if (rc != ERR_OK)
        return rc;
    s->batch = s->ops->batch_new(s->new);
    rc = step(s, e);
    if (rc == ERR_OK)
        rc = s->ops->flush(s->new, e);
    s->ops->batch_free(s->batch);
    s->ops->close(s->new);
    return rc;
}

/* Builds the new engine as a clone without the files that `errors` names; NULL: from nothing. ERR_CORRUPTION: the
 * clone is damaged too. */
static err_t build(struct salvage *s, const char *errors, struct err *e)
{
    struct range_part tick = { .family = ENGINE_TICK };
    s->is_clone = errors != NULL;
    buf_clear(&s->holes);
    buf_clear(&s->spans);
    err_t rc = store_remove_tree(s->store->env, s->path, e);
    if (rc == ERR_OK)
        rc = env_mkdir(s->store->env, s->path, e);
    if (rc == ERR_OK && s->is_clone)
        rc = s->ops->clone(s->old, s->path, errors, &s->spans, e);
    if (s->spans.len == 0) /* the error has named no file */
        s->reads_until = UINT64_MAX;
    if (rc == ERR_OK && s->is_clone)
        rc = with_new_engine(s, read_all, e);
    if (rc == ERR_OK && holes_remove(&s->spans, &tick))
        rc = with_new_engine(s, copy_hidden_ranges, e);
    for (enum engine_family family = 0; !s->is_clone && family < ENGINE_FAMILIES; family++)
        if (family != ENGINE_TICK)
            add_family(&s->spans, family);
    return rc == ERR_OK ? with_new_engine(s, fill_engine, e) : rc;
}

/* Tries clones, and then an empty engine. ERR_DATA_LOSS: the old rows are of no use. */
static err_t build_from_old(struct salvage *s, const char *cause, struct err *e)
{
    char *errors = must_strdup(cause);
    err_t rc = ERR_CORRUPTION;
    for (unsigned i = 0; i < CLONES_MAX && rc == ERR_CORRUPTION; i++) {
        rc = build(s, errors, e);
        if (rc == ERR_CORRUPTION && s->store->doubt.has_order && needs_order(s, e->msg))
            rc = ERR_UNAVAILABLE; /* the order does not name this file */
        char *more = must_format("%s\n%s", errors, e->msg);
        free(errors);
        errors = more;
    }
    free(errors);
    if (rc == ERR_OK || rc == ERR_DATA_LOSS || rc == ERR_UNAVAILABLE || err_is_shortage(rc))
        return rc;
    logger_warn(s->store->log_to, "the engine cannot be cloned: copying all its rows",
                logger_err(e));
    return build(s, /* errors */ NULL, e);
}

/* ---- Changing places ---- */

struct selection {
    const char *list; /* the text of ABANDONED_LIST; NULL: there is none */
    struct buf names;
};

static err_t select_any(void *user, const char *name, bool is_dir)
{
    struct selection *s = user;
    if (!is_dir || strcmp(name, ENGINE_FOUND) == 0)
        must_append(&s->names, bytes_from(name, strlen(name) + 1));
    return ERR_OK;
}

static err_t select_abandoned(void *user, const char *name, bool is_dir)
{
    const struct selection *s = user;
    bool is_abandoned = s->list != NULL ? strstr(s->list, name) != NULL
                                        : is_dir || strstr(name, ".sst") != NULL ||
                                              strstr(name, "MANIFEST") != NULL;
    return is_abandoned ? select_any(user, name, is_dir) : ERR_OK;
}

static err_t select_new(void *user, const char *name, bool is_dir)
{
    return select_any(user, name, is_dir && strcmp(name, STORAGE_WAITING) != 0);
}

/* Moves the selected files into `into`, or into a new directory there if `prefix` is not NULL. */
static err_t move_files(struct storage *store, const char *from, const char *into,
                        const char *prefix,
                        err_t (*select)(void *user, const char *name, bool is_dir),
                        const char *list, struct err *e)
{
    struct env *env = store->env;
    struct selection s = { .list = list };
    err_t rc = env_dir_list(env, from, select, &s, e);
    bool is_new = rc == ERR_OK && prefix != NULL && s.names.len > 0;
    char *to =
        is_new ? must_format("%s/%s%016llx", into, prefix, (unsigned long long)env_random_u64(env))
               : must_strdup(into);
    if (is_new && (rc = env_mkdir(env, to, e)) == ERR_OK)
        rc = env_dir_sync(env, into, e); /* or a power cut could lose it with its files */
    if (is_new && rc == ERR_OK && select == select_abandoned)
        logger_warn(store->log_to, "abandoned files stay until you delete them",
                    logger_text("path", to));
    for (size_t at = 0; rc == ERR_OK && at < s.names.len;) {
        const char *name = (const char *)s.names.data + at;
        char *old = store_path_join(from, name), *new = store_path_join(to, name);
        rc = env_rename(env, old, new, e);
        at += strlen(name) + 1;
        free(old);
        free(new);
    }
    if (rc == ERR_OK)
        rc = env_dir_sync(env, to, e);
    buf_free(&s.names);
    free(to);
    return rc == ERR_OK ? env_dir_sync(env, from, e) : rc;
}

/* Calls `step` if db/ has a directory with this name. Syncs db/ first, because the step relies on that name. */
static err_t if_present(struct storage *store, const char *name,
                        err_t (*step)(struct storage *store, const char *path, struct err *e),
                        struct err *e)
{
    char *path = store_path_join(store->db_path, name);
    bool is_dir;
    uint64_t size;
    err_t rc = env_stat(store->env, path, &is_dir, &size, e);
    if (rc == ERR_NOT_FOUND)
        rc = ERR_OK;
    else if (rc == ERR_OK && (rc = env_dir_sync(store->env, store->db_path, e)) == ERR_OK)
        rc = step(store, path, e);
    free(path);
    return rc;
}

static err_t rename_to(struct storage *store, const char *path, const char *name, struct err *e)
{
    char *to = store_path_join(store->db_path, name);
    err_t rc = env_rename(store->env, path, to, e);
    free(to);
    return rc;
}

static err_t set_old_aside(struct storage *store, const char *into, struct err *e)
{
    return move_files(store, store->db_path, into, /* prefix */ NULL, select_any, NULL, e);
}

static err_t move_old_out(struct storage *store, const char *ready, struct err *e)
{
    struct buf list = { 0 };
    bool is_clone;
    err_t rc = if_present(store, "ready/" STORAGE_WAITING "/db", set_old_aside, e);
    if (rc == ERR_OK)
        rc = store_read_text(store, "db/ready/" ABANDONED_LIST, &list, &is_clone, e);
    if (rc == ERR_OK)
        rc = move_files(store, store->db_path, store->db_path, ABANDONED_PREFIX, select_abandoned,
                        is_clone ? (const char *)list.data : NULL, e);
    if (rc == ERR_OK)
        rc = move_files(store, store->db_path, store->db_path, STORE_KEPT_PREFIX, select_any, NULL,
                        e);
    buf_free(&list);
    return rc == ERR_OK ? rename_to(store, ready, "moving", e) : rc;
}

static err_t move_new_in(struct storage *store, const char *moving, struct err *e)
{
    err_t rc = move_files(store, moving, store->db_path, /* prefix */ NULL, select_new, NULL, e);
    return rc == ERR_OK ? env_remove(store->env, moving, e) : rc;
}

static err_t remove_unfinished(struct storage *store, const char *path, struct err *e)
{
    return store_remove_tree(store->env, path, e);
}

err_t store_finish_salvage(struct storage *store, struct err *e)
{
    assert(store->lock_file != NULL && store->engine == NULL);
    err_t rc = if_present(store, "new", remove_unfinished, e);
    if (rc == ERR_OK)
        rc = if_present(store, "ready", move_old_out, e);
    return rc == ERR_OK ? if_present(store, "moving", move_new_in, e) : rc;
}

err_t store_salvage(struct storage *store, const struct err *cause, bool reads_all, struct err *e)
{
    struct salvage s = { .store = store,
                         .ops = store->config.engine,
                         .reads_until =
                             reads_all ? UINT64_MAX : env_now(store->env) + READ_S * SECOND,
                         .path = store_path_join(store->db_path, "new") };
    struct engine_config config = store->config.engine_config;
    config.path = store->db_path;
    config.create = false;
    config.salvages = true;
    err_t rc =
        cause->code == ERR_DATA_LOSS ? ERR_CORRUPTION : s.ops->open(store->env, &config, &s.old, e);
    bool has_no_rows = rc == ERR_CORRUPTION;
    if (has_no_rows) {
        bool has_order =
            store_has_order_for(store, /* any file */ "") || store_has_order_to_wait(store);
        s.lacks_order = start_cases_find(store, FOUND_NO_ROWS, has_order) == START_WAITS;
    }
    if (!s.lacks_order)
        logger_warn(store->log_to, "salvaging the rows of a damaged engine", logger_err(cause));
    if (rc == ERR_OK) {
        rc = build_from_old(&s, cause->msg, e);
        has_no_rows = rc == ERR_DATA_LOSS;
        s.ops->close(s.old);
    }
    s.old = NULL;
    if (has_no_rows)
        rc = build(&s, /* errors */ NULL, e);
    if (rc == ERR_OK && s.has_waiting)
        rc = store_prepare_waiting(store, s.path, e);
    if (rc == ERR_UNAVAILABLE && s.lacks_order)
        *e = *cause;
    assert(store->doubt.has_order || cause->code == ERR_DATA_LOSS ||
           engine_proves_damage(cause->msg));
    assert(rc != ERR_OK || !s.lacks_order);
    if (rc == ERR_OK)
        rc = rename_to(store, s.path, "ready", e);
    else
        (void)!store_remove_tree(store->env, s.path, NULL);
    buf_free(&s.read_key);
    buf_free(&s.spans);
    buf_free(&s.holes);
    free(s.path);
    return rc == ERR_OK ? store_finish_salvage(store, e) : rc;
}
