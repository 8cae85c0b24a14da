#include "disaster_rows.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/hex.h"
#include "base/must.h"
#include "region/region.h"
#include "sim_cluster/side.h"
#include "storage/rows.h"
#include "txn/row.h"

enum { KEYS = 16, KEY_BYTES = 4 + 4, REPLICAS_MAX = 512, WRITES_MAX = 1 << 16, WAIT_SECONDS = 60 };

/* What the plans have said about a key. */
struct fate {
    bool has_replica; /* when the first plan was shown */
    bool may_be_lost;
    bool may_expire; /* it is due, or its lease may be lost or may expire */
};

struct row {
    struct buf key, lease; /* encoded keys; `lease` empty: none */
    bool versioned;
    uint64_t version;
    struct digest value; /* all 0: a tombstone */
    uint64_t due;        /* from this stamp on, a row without a value may vanish */
    struct fate fate;
};
struct rows {
    struct row *items; /* in the order of their keys; raw before versioned */
    size_t count;
};

struct write {
    unsigned key;
    enum sim_client_outcome outcome;
    uint64_t stamp;
};

/* Has one request in flight, so the acknowledged writes of a key take effect in the order of their numbers. */
struct writer {
    struct sim_client_op op;
    struct disaster_rows *owner;
    bool busy;
    uint8_t key[KEY_BYTES + 1]; /* encoded */
    uint8_t value[8];
    /* numbers of writes; 0: none. The key must not go back behind `floor`. */
    uint64_t last, acknowledged, floor;
    struct fate fate;
};

struct disaster_rows {
    struct sim_cluster *c;
    struct prng prng;
    struct rows old;
    struct writer writers[KEYS + 1]; /* the last one requests timestamps */
    struct write writes[WRITES_MAX]; /* by number, from 1 */
    uint64_t write_count;
    uint64_t lost_after; /* the last write that was sent before the loss */
    unsigned plans;
    uint64_t timestamp; /* the last one that was received */
    struct err error;   /* the first one */
};

static struct bytes key_of(const struct writer *w)
{
    return bytes_from(w->key, KEY_BYTES);
}

static void raise_to(uint64_t *x, uint64_t least)
{
    *x = *x > least ? *x : least;
}

/* ---- Replicas and their rows --------------------------------------------------------------------------------- */

struct replica {
    struct region_info info;
    struct storage *store;
};
struct replicas {
    struct replica items[REPLICAS_MAX];
    size_t count;
    struct storage *store; /* of the node that is being listed */
};

static void add_replica(void *user, const struct region_info *info)
{
    struct replicas *all = user;
    assert(all->count < REPLICAS_MAX);
    all->items[all->count++] = (struct replica){ *info, all->store };
}

/* Returns the replicas of all nodes that are up. They are valid until the cluster runs. The caller frees them. */
static struct replicas *list_replicas(struct sim_cluster *c)
{
    struct replicas *all = must_calloc(1, sizeof *all);
    for (unsigned i = 0; i < sim_cluster_config(c)->nodes; i++)
        if (sim_cluster_is_up(c, i)) {
            all->store = node_storage(sim_cluster_node(c, i));
            region_each(node_regions(sim_cluster_node(c, i)), add_replica, all);
        }
    return all;
}

static bool has_key(const struct region_info *r, struct bytes key)
{
    return bytes_compare(r->start, key) <= 0 &&
           (r->end_unbounded || bytes_compare(key, r->end) < 0);
}

/* Reads a row by its encoded key. Returns false if it has no value. */
static bool read_row(struct storage *store, struct bytes key, bool versioned, uint64_t *version,
                     struct buf *value)
{
    return storage_read(store, versioned, load_u32_be(key.data),
                        bytes_from(key.data + 4, key.len - 4),
                        /* cached_only */ false, version, value, &(struct err){ 0 }) == ERR_OK;
}

struct row_reader {
    struct storage *store, *system; /* `system`: that of the leader of region 1 */
    struct rows *rows;
};

static void note_expiry(struct storage *system, struct row *row, struct bytes key,
                        struct bytes stored)
{
    struct txn_side side;
    uint32_t ns = load_u32_be(key.data);
    if (ns < SIDE_NS_SOLO || ns > SIDE_NS_REDIS ||
        !(row->versioned ? txn_row_decode(row->version, stored, &side.row)
                         : txn_side_decode(stored, &side)))
        return;
    if (!side.row.live && side.row.timer.id != 0)
        row->due = side.row.timer.due;
    else if (!side.row.live)
        row->due = txn_row_due(&side.row, storage_namespace_by_id(system, ns)->mode.retention_s);
    if (side.row.lease.key.len > 0) {
        must_append(&row->lease, bytes_from(key.data, 4));
        must_append(&row->lease, side.row.lease.key);
    }
}

static void add_row(struct row_reader *reader, struct bytes key, bool versioned)
{
    struct rows *rows = reader->rows;
    struct row row = { .versioned = versioned, .due = UINT64_MAX };
    struct buf value = { 0 };
    if (read_row(reader->store, key, versioned, &row.version, &value))
        row.value = digest_of(buf_bytes(&value));
    note_expiry(reader->system, &row, key, buf_bytes(&value));
    buf_free(&value);
    rows->items = must_realloc(rows->items, (rows->count + 1) * sizeof row);
    must_append(&row.key, key);
    rows->items[rows->count++] = row;
}

static bool add_key(void *user, struct bytes key, bool raw, bool versioned)
{
    bool is_new =
        key.len == KEY_BYTES && load_u32_be(key.data) == 1 && key.data[KEY_BYTES - 1] == '+';
    /* a recovery may put another revision in force, whose jobs then change the indexes */
    if (load_u32_be(key.data) == SIDE_NS_APPS)
        return true;
    /* after a restart, a journal may write rows of a dropped namespace again, until their next purge */
    if (!storage_namespace_exists(((struct row_reader *)user)->system, load_u32_be(key.data)))
        return true;
    if (raw && !is_new)
        add_row(user, key, /* versioned */ false);
    if (versioned)
        add_row(user, key, /* versioned */ true);
    return true;
}

static void rows_free(struct rows *rows)
{
    for (size_t i = 0; i < rows->count; i++) {
        buf_free(&rows->items[i].key);
        buf_free(&rows->items[i].lease);
    }
    free(rows->items);
    *rows = (struct rows){ 0 };
}

/* Returns the only leader whose region has the key; NULL: there is none, or more than one. */
static const struct replica *leader_of(const struct replicas *all, struct bytes key)
{
    const struct replica *found = NULL;
    unsigned count = 0;
    for (const struct replica *r = all->items; r < all->items + all->count; r++)
        if (r->info.leads && has_key(&r->info, key)) {
            found = r;
            count++;
        }
    return count == 1 ? found : NULL;
}

/* Returns true if every key has exactly one leader, and these have applied their logs. */
static bool is_led(const struct replicas *all)
{
    for (const struct replica *r = all->items; r < all->items + all->count; r++)
        if (r->info.leads &&
            (leader_of(all, r->info.start) != r || r->info.applied < r->info.last ||
             (!r->info.end_unbounded && leader_of(all, r->info.end) == NULL)))
            return false;
    return leader_of(all, BYTES("")) != NULL;
}

/* Waits until is_led(), and returns the replicas. NULL: that has not happened. */
static struct replicas *wait_for_leaders(struct sim_cluster *c)
{
    for (unsigned tries = 0; tries < 4 * WAIT_SECONDS; tries++) {
        struct replicas *all = list_replicas(c);
        if (is_led(all))
            return all;
        free(all);
        sim_cluster_run(c, 250 * MS);
    }
    return NULL;
}

/* Reads all rows but the new keys from the leaders. */
static void read_rows(const struct replicas *all, struct rows *ret)
{
    const struct replica *first = leader_of(all, BYTES(""));
    for (const struct replica *r = first; r != NULL;
         r = r->info.end_unbounded ? NULL : leader_of(all, r->info.end)) {
        struct storage_range range = { r->info.start, r->info.end, r->info.end_unbounded, 0 };
        must(storage_each_key(r->store, &range, add_key,
                              &(struct row_reader){ r->store, first->store, ret },
                              &(struct err){ 0 }));
    }
}

/* Returns the number of the write whose value a store has for a new key; 0: none. */
static uint64_t read_number(struct storage *store, const struct writer *w)
{
    struct buf value = { 0 };
    uint64_t version, number = 0;
    if (read_row(store, key_of(w), /* versioned */ false, &version, &value))
        number = value.len == sizeof w->value ? ~load_u64(value.data) : UINT64_MAX;
    buf_free(&value);
    return number;
}

/* ---- The load ------------------------------------------------------------------------------------------------ */

static void timestamp_received(struct sim_client_op *op)
{
    struct writer *w = container_of(op, struct writer, op);
    struct disaster_rows *d = w->owner;
    w->busy = false;
    if (op->outcome != SIM_CLIENT_DONE)
        return;
    if (op->first <= d->timestamp && d->error.code == ERR_OK)
        err_set(&d->error, ERR_DATA_LOSS, "the timestamp %" PRIu64 " comes after %" PRIu64,
                op->first, d->timestamp);
    d->timestamp = op->first;
    w->acknowledged = w->last;
}

static void written(struct sim_client_op *op)
{
    struct writer *w = container_of(op, struct writer, op);
    struct disaster_rows *d = w->owner;
    w->busy = false;
    d->writes[w->last].outcome = op->outcome;
    d->writes[w->last].stamp = op->hlc;
    sim_cluster_trace(d->c, "loss", "put %s = %" PRIu64 " at n%u -> outcome %d, %s", w->key + 4,
                      w->last, op->endpoint + 1, (int)op->outcome, err_name((err_t)op->code));
    if (op->outcome != SIM_CLIENT_DONE)
        return;
    w->acknowledged = w->last;
    if (w->last > d->lost_after)
        w->floor = w->last;
}

static void send_next(struct disaster_rows *d, unsigned key)
{
    struct writer *w = &d->writers[key];
    const struct sim_cluster_config *config = sim_cluster_config(d->c);
    struct sim_client *client = sim_cluster_client(d->c, key % config->clients);
    unsigned node = (unsigned)prng_below(&d->prng, config->nodes);
    if (w->busy)
        return;
    assert(d->write_count + 1 < WRITES_MAX);
    w->busy = true;
    w->last = ++d->write_count;
    d->writes[w->last] = (struct write){ .key = key, .outcome = SIM_CLIENT_UNDETERMINED };
    store_u64(w->value, ~w->last); /* inverted, so that nothing else in a log entry looks like it */
    w->op = key == KEYS ? (struct sim_client_op){ .kind = SIM_CLIENT_TSO,
                                                  .count = 1,
                                                  .done = timestamp_received }
                        : (struct sim_client_op){ .kind = SIM_CLIENT_PUT,
                                                  .key = bytes_from(w->key + 4, KEY_BYTES - 4),
                                                  .value = bytes_from(w->value, sizeof w->value),
                                                  .done = written };
    w->op.timeout_ns = 2 * SECOND;
    if (sim_cluster_is_up(d->c, node))
        sim_client_set_leader(client, node);
    sim_client_send(client, &w->op);
}

void disaster_rows_load(struct disaster_rows *d, uint64_t ns, uint64_t pause_ns)
{
    for (uint64_t step; ns > 0; ns -= step) {
        step = ns < pause_ns ? ns : pause_ns;
        if (prng_chance(&d->prng, step, pause_ns))
            send_next(d, (unsigned)prng_below(&d->prng, KEYS + 1));
        sim_cluster_run(d->c, step);
    }
}

static void wait_until_idle(struct disaster_rows *d)
{
    for (unsigned key = 0; key <= KEYS; key++)
        while (d->writers[key].busy)
            sim_cluster_run(d->c, 20 * MS);
}

/* Writes each new key once more, and gets a timestamp. */
static err_t write_all(struct disaster_rows *d, struct err *e)
{
    uint64_t before = d->write_count, until = sim_cluster_now(d->c) + WAIT_SECONDS * SECOND;
    for (unsigned key = 0; key <= KEYS; key++)
        while (d->writers[key].acknowledged <= before) {
            if (sim_cluster_now(d->c) >= until)
                return err_set(e, ERR_UNAVAILABLE, "%s of %s still fails: %s",
                               sim_client_kind_name(d->writers[key].op.kind),
                               d->writers[key].key + 4, err_name((err_t)d->writers[key].op.code));
            send_next(d, key);
            sim_cluster_run(d->c, 10 * MS);
        }
    return ERR_OK;
}

/* ---- What the survivors have --------------------------------------------------------------------------------- */

void disaster_rows_stores_are_lost(struct disaster_rows *d)
{
    d->lost_after = d->write_count;
}

static bool is_outdated(const struct replicas *all, const struct region_info *info)
{
    for (const struct replica *r = all->items; r < all->items + all->count; r++)
        if (r->info.id == info->id && r->info.version > info->version)
            return true;
    return false;
}

/* Raises the floors to the acknowledged writes in a log entry. */
static void keep_entry(struct disaster_rows *d, struct bytes entry)
{
    uint64_t stamp = storage_entry_hlc(entry);
    uint8_t value[8];
    for (uint64_t number = 1; number <= d->write_count; number++) {
        const struct write *w = &d->writes[number];
        store_u64(value, ~number);
        if (w->outcome == SIM_CLIENT_DONE && w->stamp == stamp &&
            memmem(entry.data, entry.len, value, sizeof value) != NULL) {
            sim_cluster_trace(d->c, "loss", "a survivor has write %" PRIu64 " in its log", number);
            raise_to(&d->writers[w->key].floor, number);
        }
    }
}

/* Notes that the recovery must keep all that this replica has. */
static void keep_replica(struct disaster_rows *d, const struct replica *r)
{
    for (struct row *row = d->old.items; row < d->old.items + d->old.count; row++)
        row->fate.has_replica |= has_key(&r->info, buf_bytes(&row->key));
    for (struct writer *w = d->writers; w < d->writers + KEYS; w++)
        if (has_key(&r->info, key_of(w))) {
            w->fate.has_replica = true;
            raise_to(&w->floor, read_number(r->store, w));
        }
    for (raft_index i = r->info.applied + 1; i <= r->info.last; i++) {
        struct buf bytes = { 0 };
        struct raft_ent ent;
        uint32_t n;
        if (storage_entries(r->store, r->info.id, i, i + 1, SIZE_MAX, 1, &bytes, &ent, &n,
                            &(struct err){ 0 }) == ERR_OK &&
            ent.type != RAFT_ENT_CONF && ent.len > 0)
            keep_entry(d, bytes_from(ent.data, ent.len));
        buf_free(&bytes);
    }
}

/* Returns true if the plan may lose the key, and says so. A later plan may show further keys as lost: a recovered
 * neighbour can report a merge that deletes their last replica (docs/internals/regions.md). */
static bool loses(const struct disaster_rows *d, const struct recover_plan *plan, struct bytes key,
                  const struct fate *fate)
{
    struct buf hex = { 0 };
    bool shown = false;
    must(hex_encode(key, &hex));
    for (const struct recover_range *r = plan->missing; r < plan->missing + plan->missing_count;
         r++)
        shown = shown || (bytes_compare(r->start, buf_bytes(&hex)) <= 0 &&
                          (r->end.data == NULL || bytes_compare(buf_bytes(&hex), r->end) < 0));
    buf_free(&hex);
    return shown && (d->plans > 1 || !fate->has_replica);
}

static void end_lease(struct rows *rows, const struct row *lease)
{
    for (struct row *row = rows->items; row < rows->items + rows->count; row++)
        if (!row->fate.may_expire && bytes_equal(buf_bytes(&row->lease), buf_bytes(&lease->key))) {
            row->fate.may_expire = true;
            end_lease(rows, row);
        }
}

void disaster_rows_confirm(struct disaster_rows *d, const struct recover_plan *plan)
{
    if (++d->plans == 1) {
        struct replicas *all = list_replicas(d->c);
        for (const struct replica *r = all->items; r < all->items + all->count; r++)
            if (!is_outdated(all, &r->info))
                keep_replica(d, r);
        free(all);
    }
    for (struct row *row = d->old.items; row < d->old.items + d->old.count; row++) {
        row->fate.may_be_lost |= loses(d, plan, buf_bytes(&row->key), &row->fate);
        if (row->fate.may_be_lost)
            end_lease(&d->old, row);
    }
    for (struct writer *w = d->writers; w < d->writers + KEYS; w++)
        if (w->floor <= d->lost_after && loses(d, plan, key_of(w), &w->fate))
            w->floor = 0;
}

/* ---- Checks -------------------------------------------------------------------------------------------------- */

static err_t row_error(const struct row *row, const char *what, struct err *e)
{
    struct buf hex = { 0 };
    (void)!hex_encode(buf_bytes(&row->key), &hex);
    err_set(e, ERR_DATA_LOSS, "the row with the encoded key %.*s %s", (int)hex.len, hex.data, what);
    buf_free(&hex);
    return ERR_DATA_LOSS;
}

static int compare_keys(const struct row *a, const struct row *b)
{
    int order = bytes_compare(buf_bytes(&a->key), buf_bytes(&b->key));
    return order != 0 ? order : a->versioned - b->versioned;
}

static bool may_be_filled_again(const struct row *old, const struct row *now)
{
    uint32_t ns = load_u32_be(old->key.data);
    struct bytes key = bytes_from(old->key.data + 4, old->key.len - 4);
    bool is_of_libraries =
        ns == SIDE_NS_REDIS && (bytes_equal(key, bytes_from("\0\1libraries", 11)) ||
                                bytes_equal(key, bytes_from("\0\1everywhere", 12)));
    return old->fate.may_be_lost &&
           (ns == SIDE_NS_EVENTUAL || (is_of_libraries && now->version > old->version));
}

static void expire_tombstones(struct disaster_rows *d)
{
    uint64_t now = 0;
    for (unsigned i = 0; i < sim_cluster_config(d->c)->nodes; i++)
        if (sim_cluster_is_up(d->c, i))
            raise_to(&now, region_hlc(node_regions(sim_cluster_node(d->c, i))));
    for (struct row *row = d->old.items; row < d->old.items + d->old.count; row++)
        row->fate.may_expire |= row->due <= now;
}

static err_t compare_rows(const struct rows *old, const struct rows *now, struct err *e)
{
    for (size_t i = 0, k = 0; i < old->count || k < now->count; i++) {
        int order = i == old->count   ? 1
                    : k == now->count ? -1
                                      : compare_keys(&old->items[i], &now->items[k]);
        if (order > 0)
            return row_error(&now->items[k], "was not there before", e);
        if (order < 0 && !old->items[i].fate.may_be_lost && !old->items[i].fate.may_expire)
            return row_error(&old->items[i], "is lost", e);
        if (order == 0 && !may_be_filled_again(&old->items[i], &now->items[k]) &&
            !old->items[i].fate.may_expire &&
            (old->items[i].version != now->items[k].version ||
             !digest_equal(&old->items[i].value, &now->items[k].value)))
            return row_error(&old->items[i], "has changed", e);
        k += order == 0;
    }
    return ERR_OK;
}

static err_t check_key(const struct disaster_rows *d, unsigned key, uint64_t number, struct err *e)
{
    const struct writer *w = &d->writers[key];
    /* without a plan, all regions have kept their majority */
    uint64_t floor = d->plans > 0 ? w->floor : w->acknowledged;
    if (number != 0 && (number > d->write_count || d->writes[number].key != key ||
                        d->writes[number].outcome == SIM_CLIENT_NOT_DONE))
        return err_set(e, ERR_DATA_LOSS,
                       "%s has the value %" PRIu64 ", which was not written to it", w->key + 4,
                       number);
    /* an undetermined write may take effect after later ones */
    if (number < floor && (number == 0 || d->writes[number].outcome != SIM_CLIENT_UNDETERMINED))
        return err_set(e, ERR_DATA_LOSS,
                       "%s has gone back to write %" PRIu64 ", but a survivor had write %" PRIu64,
                       w->key + 4, number, floor);
    return ERR_OK;
}

err_t disaster_rows_check(struct disaster_rows *d, struct err *e)
{
    struct rows now = { 0 };
    wait_until_idle(d);
    struct replicas *all = wait_for_leaders(d->c);
    if (all == NULL)
        return err_set(e, ERR_UNAVAILABLE, "a key has no region with a leader, or two");
    read_rows(all, &now);
    expire_tombstones(d);
    err_t rc = compare_rows(&d->old, &now, e);
    for (unsigned key = 0; rc == ERR_OK && key < KEYS; key++) {
        const struct writer *w = &d->writers[key];
        rc = check_key(d, key, read_number(leader_of(all, key_of(w))->store, w), e);
    }
    rows_free(&now);
    free(all);
    if (rc == ERR_OK)
        rc = write_all(d, e);
    return rc == ERR_OK && d->error.code != ERR_OK ? err_set(e, d->error.code, "%s", d->error.msg)
                                                   : rc;
}

err_t disaster_rows_check_replicas(struct disaster_rows *d, struct err *e)
{
    struct replicas *all = list_replicas(d->c);
    err_t rc = ERR_OK;
    for (const struct replica *r = all->items; rc == ERR_OK && r < all->items + all->count; r++) {
        const struct replica *leader = leader_of(all, r->info.start);
        if (leader == NULL || leader->info.id != r->info.id ||
            leader->info.version != r->info.version)
            rc = err_set(e, ERR_FAILED_PRECONDITION,
                         "store %" PRIu64 " keeps an old replica of region %" PRIu64,
                         storage_ident(r->store)->store_id, r->info.id);
    }
    free(all);
    return rc;
}

/* ---- Create and free ----------------------------------------------------------------------------------------- */

struct disaster_rows *disaster_rows_new(struct sim_cluster *c, struct prng prng)
{
    struct disaster_rows *d = must_calloc(1, sizeof *d);
    struct replicas *all = wait_for_leaders(c);
    assert(all != NULL);
    d->c = c;
    d->prng = prng;
    d->lost_after = UINT64_MAX;
    for (unsigned key = 0; key <= KEYS; key++) {
        d->writers[key].owner = d;
        store_u32_be(d->writers[key].key, 1);
        snprintf((char *)d->writers[key].key + 4, KEY_BYTES + 1 - 4, "k%02u+", key);
    }
    read_rows(all, &d->old);
    free(all);
    return d;
}

void disaster_rows_free(struct disaster_rows *d)
{
    wait_until_idle(d);
    rows_free(&d->old);
    free(d);
}
