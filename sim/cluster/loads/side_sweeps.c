/* What the sweepers leave of the transactional namespace, compared with the tracker (sim_txn/tracker.h).
 *
 *   the cluster            faults end --> locks, expiring keys and tombstones go --> only plain values
 *   a backup with locks    is restored, row by row --> its locks are resolved --> only whole transactions
 *
 * This load sends no requests. It keeps some of the backups that side_backup.c takes. */
#include "side_int.h"

#include <inttypes.h>

#include "base/hlc.h"
#include "base/must.h"
#include "region/region.h"
#include "storage/store.h"
#include "txn/row.h"

enum { KEPT_MAX = 3, WAIT_SECONDS = 180 };

struct sweeps {
    struct side_load load;
    struct side_backup kept[KEPT_MAX]; /* only the rows of the namespace */
    size_t count;
    /* of the backup that is being restored */
    size_t states[TRACKER_KEYS]; /* without the expiries since the restore */
    unsigned expired;            /* a bit for each key */
};

static struct sweeps *sweeps_of(struct side_load *load)
{
    return container_of(load, struct sweeps, load);
}

/* ---- Stored rows --------------------------------------------------------------------------------------------- */

/* The rows on one store of a namespace that no tracker knows. Only SIDE_NS_SOLO has attached keys. */
struct scan {
    struct storage *store;
    uint64_t soon; /* a stamp: what expires later may stay */
    size_t sides;  /* side rows that the versioned rows need, less those that were found */
    const char *what;
};

static err_t see_row(void *user, struct bytes key, uint64_t version, struct bytes stored)
{
    struct scan *s = user;
    struct txn_row row, lease;
    struct buf room = { 0 };
    (void)key;
    if (!txn_row_decode(version, stored, &row) || !row.live || row.lock.attempt != 0)
        s->what = "a lock, a tombstone or a damaged row";
    else if (row.expires != 0 && row.expires < s->soon)
        s->what = "an overdue value";
    else if (row.lease.key.len > 0 &&
             storage_read(s->store, /* cas */ true, SIDE_NS_SOLO, row.lease.key, ENGINE_READ_DISK,
                          &version, &room, NULL) == ERR_OK &&
             txn_row_decode(version, buf_bytes(&room), &lease) && version != row.lease.version)
        s->what = "a key whose lease was replaced";
    s->sides += s->what == NULL && (row.expires != 0 || row.lease.key.len > 0);
    buf_free(&room);
    return ERR_OK;
}

static err_t see_side_row(void *user, struct bytes key, uint64_t version, struct bytes stored)
{
    (void)key, (void)version, (void)stored;
    ((struct scan *)user)->sides--;
    return ERR_OK;
}

static const char *find_remains(struct node *n, uint32_t ns)
{
    struct scan s = { node_storage(n), region_hlc(node_regions(n)) + hlc_pack(3600 * 1000, 0), 0,
                      NULL };
    struct storage_scan all = {
        .cas = true, .ns = ns, .limit = UINT32_MAX, .limit_bytes = SIZE_MAX
    };
    struct buf next = { 0 };
    bool more;
    err_t rc = storage_scan(s.store, &all, see_row, &s, &more, &next, NULL);
    all.cas = false;
    if (rc != ERR_OK || storage_scan(s.store, &all, see_side_row, &s, &more, &next, NULL) != ERR_OK)
        s.what = "rows that cannot be read";
    buf_free(&next);
    return s.what == NULL && s.sides != 0 ? "a wrong number of side rows" : s.what;
}

static err_t check_stores(struct side_load *load, struct sim_cluster *c, struct err *e)
{
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        for (unsigned key = 0; sim_cluster_is_up(c, i) && key < TRACKER_KEYS; key++) {
            const struct tracker_key *k = &load->all->tracker.keys[key];
            const char *what =
                sim_txn_find_remains(node_storage(sim_cluster_node(c, i)), SIDE_NS_TXN, key,
                                     c == load->cluster ? &k->states[k->count - 1] : NULL);
            if (what != NULL)
                return err_set(e, ERR_INTERNAL, "n%u keeps %s at key %u", i + 1, what, key);
        }
    static const uint32_t others[] = { SIDE_NS_SOLO, SIDE_NS_BANK, SIDE_NS_HTTP_RECORDS,
                                       SIDE_NS_HTTP_POINTERS };
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        for (size_t k = 0; sim_cluster_is_up(c, i) && k < sizeof others / sizeof *others; k++) {
            const char *what = find_remains(sim_cluster_node(c, i), others[k]);
            if (what != NULL)
                return err_set(e, ERR_INTERNAL, "n%u keeps %s in namespace %u", i + 1, what,
                               others[k]);
        }
    return ERR_OK;
}

static void wait_for_sweepers(struct side_load *load, struct sim_cluster *c, const char *since)
{
    struct err e = { 0 };
    for (unsigned seconds = 0; seconds < WAIT_SECONDS; seconds++) {
        sim_cluster_run(c, SECOND);
        if (check_stores(load, c, &e) == ERR_OK) {
            load->checked++;
            return;
        }
    }
    side_fail(load, "%d s after %s, %s", WAIT_SECONDS, since, e.msg);
}

/* ---- Backups ------------------------------------------------------------------------------------------------- */

static void check_backup(struct side_load *load, const struct side_backup *backup)
{
    struct sweeps *s = sweeps_of(load);
    struct tracker *tr = &load->all->tracker;
    struct txn_row rows[TRACKER_KEYS + 1] = { 0 };
    struct side_backup own = { .stamp = backup->stamp };
    struct backup_row row;
    bool has_lock = false, has_commit = false;
    for (struct bytes in = buf_bytes(&backup->rows); backup_row_take(&in, &row);) {
        if (row.ns != SIDE_NS_TXN)
            continue;
        must(backup_row_put(&own.rows, &row));
        if (row.kind != BACKUP_RAW &&
            !txn_row_decode(row.version, row.value, &rows[tracker_key_at(row.key)]))
            side_fail(load, "a backup has a damaged row");
    }
    for (unsigned key = 0; key < TRACKER_KEYS; key++) {
        size_t state = tracker_seal(tr, key, backup->stamp);
        if (!tracker_shows(&tr->keys[key].states[state], rows[key].live ? rows[key].version : 0,
                           rows[key].value))
            side_fail(load, "a backup does not show key %u as it was at %" PRIu64, key,
                      backup->stamp);
        has_lock |= rows[key].lock.attempt != 0;
        has_commit |= rows[key].lock.commit != 0;
    }
    if (s->count < KEPT_MAX && (has_commit || (has_lock && s->count == 0)))
        s->kept[s->count++] = own;
    else
        buf_free(&own.rows);
}

/* A transaction that had committed at the backup's moment has made the key's next state in the original cluster too. */
static void changed_after_restore(void *user, const struct txn_change *change)
{
    struct sweeps *s = user;
    unsigned key = tracker_key_at(change->key);
    const struct tracker_key *k = &s->load.all->tracker.keys[key];
    const struct tracker_state *old = &k->states[s->states[key]];
    if (change->kind == TXN_CHANGE_EXPIRE) {
        if (old->lease_state != 0 && s->states[old->lease_key] == old->lease_state &&
            !(s->expired >> old->lease_key & 1))
            side_fail(&s->load, "after a restore, key %u expires before its lease", key);
        s->expired |= 1u << key;
    } else if (change->kind != TXN_CHANGE_SILENT) {
        if (s->states[key] + 1 < k->count && old[1].version == change->version &&
            old[1].value == tracker_number(change->value))
            s->states[key]++;
        else
            side_fail(&s->load, "after a restore, key %u gets a write that was not committed", key);
    }
}

static void check_whole(struct sweeps *s, size_t request, const struct side_backup *backup)
{
    const struct tracker_request *q = &s->load.all->tracker.requests[request];
    bool has = false, lacks = false;
    for (unsigned key = 0; key < TRACKER_KEYS; key++) {
        has |= q->made[key] != 0 && q->made[key] <= s->states[key];
        lacks |= q->made[key] > s->states[key];
    }
    if (lacks && (has || (q->stamp != 0 && q->stamp <= backup->stamp)))
        side_fail(&s->load, "the restored backup of stamp %" PRIu64 " lacks %s request %zu",
                  backup->stamp, has ? "a part of" : "the committed", request);
}

static void check_restore(struct sweeps *s, const struct side_backup *backup)
{
    struct side_load *load = &s->load;
    struct sim_cluster *c = side_cluster_for(load, backup);
    s->expired = 0;
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        s->states[key] = tracker_seal(&load->all->tracker, key, backup->stamp);
    sim_cluster_observe(c, changed_after_restore, s);
    if (side_restore(load->all, c, buf_bytes(&backup->rows), /* slowly */ true))
        wait_for_sweepers(load, c, "a restore");
    else
        side_fail(load, "a backup with locks cannot be restored");
    for (size_t request = 0; request < load->all->tracker.count; request++)
        check_whole(s, request, backup);
    sim_cluster_free(c);
}

/* ---- The load ------------------------------------------------------------------------------------------------ */

static void finish(struct side_load *load)
{
    struct sweeps *s = sweeps_of(load);
    wait_for_sweepers(load, load->cluster, "the last transaction");
    tracker_check(&load->all->tracker);
    for (size_t i = 0; i < s->count && side_loads_error(load->all) == NULL; i++)
        check_restore(s, &s->kept[i]);
}

static void free_sweeps(struct side_load *load)
{
    for (size_t i = 0; i < KEPT_MAX; i++)
        buf_free(&sweeps_of(load)->kept[i].rows);
}

const struct side_ops side_sweeps = { .size = sizeof(struct sweeps),
                                      .finish = finish,
                                      .check_backup = check_backup,
                                      .free = free_sweeps };
