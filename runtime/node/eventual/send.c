/* Sends pending writes to the leaders of their regions, and removes them when they are applied on this store.
 *
 *   unsent --grouped by region--> flight: region_propose(), or a call to the leader's store
 *     ^                               | refused or lost        | OK, with the stamp of the log entry
 *     '-------------------------------'                        v
 *                                                      sent: until this store's replica has applied that entry
 *
 * A flight is a group of writes for one region. Each region has at most one flight at a time, and its next writes wait.
 * A write may be sent twice: the second time it changes nothing. */
#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "base/pb.h"
#include "sending/leader_call.h"
#include "eventual_int.h"
#include "fields/storepb.h"
#include "node_int.h"
#include "pd/report.h"
#include "storage/log.h"

/* Limit of the pause between two attempts to send, which doubles until a leader acknowledges a flight. */
#define PAUSE_MAX_NS (500 * MS)
#define CHECK_NS     (5 * MS) /* interval of checks whether sent writes are applied */
/* A round is one call of send_round(). It looks at ROUND_WRITES unsent writes at most. If there are more, the next
 * round begins after this time. */
#define ROUND_NS (5 * MS)
#define WARN_NS  (60000 * MS) /* interval of warnings about refused writes */
#define FULL_NS  (1000 * MS)  /* how long deletes are sent first after a leader's disk was full */
/* A backup waits until the pending writes have reached their leaders. If no leader accepts a write for this long, the
 * backup is made without the remaining ones. */
#define GIVE_UP_NS (2000 * MS)
/* A slow merge function may need minutes for the writes of its namespace. So after a flight that has taken this long,
 * the other namespaces get a turn. */
#define SLOW_MERGE_NS (200 * MS)
enum {
    FLIGHTS_MAX = 8,        /* flights at a time */
    FLIGHT_BYTES = 1 << 20, /* limits of one flight */
    FLIGHT_WRITES = 4096,
    ROUND_WRITES = 8192, /* how many unsent writes send_round() looks at */
    LEADERLESS_MAX = 8,  /* regions without a leader that a round remembers */
    CHECKS_MAX = 64,     /* remove_applied() ends after so many flights that are not applied yet */
};

struct flight {
    struct list link;
    struct node_eventual *owner;
    /* The region, and the store that leads it. `store` 0: no leader is known, so this flight gets no writes and never
     * starts. It only shows that the leader need not be looked up again in this round. */
    uint64_t region, store;
    struct buf start, end; /* range of the region when the flight began; `end` empty: it has none */
    uint32_t writes_max;   /* limit of `count` */
    uint32_t merge_ns;     /* merge_ns_of() of all its writes */
    uint64_t started_at;   /* env_now() */
    struct eventual_write **writes; /* references */
    uint32_t count, cap;
    size_t bytes;
    /* used if this store leads the region */
    struct region_write write;
    struct eventual_leader_merge merge; /* with `merge_ns` */
    struct command *commands;
    struct bytes *bodies;
    /* used if another store leads the region */
    struct leader_call call;
    struct region_epoch epoch; /* from the response; zero: it has none */
};

/* The writes of an acknowledged flight, until this store has applied them. That may take long, so this struct holds no
 * references to them. A reference would keep a write in memory after a newer one has replaced it, and the limit of
 * pending writes would no longer cover that memory. */
struct sent_writes {
    struct list link;
    struct list writes;        /* struct eventual_write */
    uint64_t hlc;              /* stamp of their log entry */
    struct region_epoch epoch; /* of their region when the leader responded; zero: not known */
};

static void flight_free(struct flight *f)
{
    for (uint32_t i = 0; i < f->count; i++)
        eventual_pending_release(f->writes[i]);
    list_remove(&f->link);
    buf_free(&f->start);
    buf_free(&f->end);
    free(f->writes);
    free(f->commands);
    free(f->bodies);
    free(f);
}

/* Returns true if the flight's region has the key. */
static bool has_key(const struct flight *f, struct bytes key)
{
    return bytes_compare(key, buf_bytes(&f->start)) >= 0 &&
           (f->end.len == 0 || bytes_compare(key, buf_bytes(&f->end)) < 0);
}

/* Returns the write's namespace if that has a merge function, and else 0. */
static uint32_t merge_ns_of(const struct eventual_write *w)
{
    return w->row.merges ? load_u32_be(w->key.data) : 0;
}

/* ---- Limits -------------------------------------------------------------------------------- */

/* Returns how many writes the region's next flight may have. */
static uint32_t writes_max(const struct node_eventual *v, uint64_t region)
{
    uintptr_t max = (uintptr_t)map_get_u64(&v->writes_max, region);
    return max != 0 ? (uint32_t)max : FLIGHT_WRITES;
}

/* Sets how many writes the next flight of the region may have. Each region has its own limit, so a region that refuses
 * writes does not slow down the others. */
static void set_writes_max(struct node_eventual *v, uint64_t region, uint32_t max)
{
    if (max >= FLIGHT_WRITES)
        (void)map_remove_u64(&v->writes_max, region);
    else
        must(map_put_u64(&v->writes_max, region, (void *)(uintptr_t)max, NULL));
}

/* ---- The end of a flight ------------------------------------------------------------------ */

/* Frees `s`, and removes its writes from the pending ones. */
static void sent_writes_end(struct node_eventual *v, struct sent_writes *s)
{
    while (!list_empty(&s->writes))
        eventual_pending_remove(v->pending,
                                container_of(s->writes.next, struct eventual_write, link));
    list_remove(&s->link);
    free(s);
}

/* Called when the leader has accepted the flight; `hlc` is the stamp of its log entry. The writes stay pending until
 * this store has applied that entry. */
static void flight_acknowledged(struct flight *f, uint64_t hlc)
{
    struct node_eventual *v = f->owner;
    v->sent_count += f->count;
    v->acknowledged_at = env_now(v->node->env);
    v->repetitions = 0;
    set_writes_max(v, f->region, f->writes_max * 2);
    v->send_due = true;
    struct sent_writes *s = must_calloc(1, sizeof *s);
    s->hlc = hlc;
    s->epoch = f->epoch;
    list_init(&s->link);
    list_init(&s->writes);
    list_push_back(&v->sent, &s->link);
    for (uint32_t i = 0; i < f->count; i++)
        /* skip a write that was replaced or removed during the flight */
        if (f->writes[i]->current)
            list_push_back(&s->writes, &f->writes[i]->link);
    flight_free(f);
}

/* Returns the advice that is logged when a leader refuses a write with this error. */
static const char *remedy_of(err_t rc)
{
    switch (rc) {
    case ERR_DISK_FULL:
        return "make room on the disk of the leader";
    case ERR_TOO_LARGE:
        return "raise storage.segment_bytes of the leader, or delete the key through this node";
    case ERR_HLC_REFUSED:
        return "correct the clock that is wrong";
    case ERR_CORRUPTION:
        return "the key's row is damaged: restore its namespace from a backup, under another name";
    case ERR_DATA_LOSS:
        return "see \"data corruption\" in docs/reference/troubleshooting.md";
    default:
        return "no action is needed unless this warning repeats";
    }
}

/* Logs that the leader refuses the only write of a flight, at most once per WARN_NS. The write stays pending. */
static void warn_refused(const struct flight *f, err_t rc)
{
    struct node_eventual *v = f->owner;
    const struct eventual_write *w = f->writes[0];
    uint64_t now = env_now(v->node->env);
    if (v->warned_at != 0 && now - v->warned_at < WARN_NS)
        return;
    v->warned_at = now;
    logger_warn(v->node->log,
                "the leader refuses a write of an eventual namespace: it stays pending",
                logger_u64("namespace", load_u32_be(w->key.data)),
                logger_bytes("key", eventual_user_key(w)), logger_text("reason", err_name(rc)),
                logger_text("remedy", remedy_of(rc)), logger_u64("region", f->region),
                logger_u64("leader", f->store));
}

/* The leader has refused the flight, or has not answered: its writes are sent again later. */
static void flight_failed(struct flight *f, err_t rc)
{
    struct node_eventual *v = f->owner;
    v->stamps_refused = v->stamps_refused || rc == ERR_HLC_REFUSED;
    if (rc == ERR_DISK_FULL)
        v->deletes_first_until = env_now(v->node->env) + FULL_NS;
    /* After the errors below, the region's next flight has half as many writes. That helps in three cases:
     * - The flight exceeds the leader's limits.
     * - A single write causes the error, for example because its key is in another region now. Halving goes on until
     *   that write is alone in a flight, and the others are accepted.
     * - The flight is too large for a slow link, so each flight of this size would time out. */
    bool is_refused = rc == ERR_EPOCH_NOT_MATCH || rc == ERR_HLC_REFUSED || rc == ERR_TOO_LARGE ||
                      rc == ERR_CORRUPTION || rc == ERR_DATA_LOSS || rc == ERR_DISK_FULL;
    bool is_late = rc == ERR_UNDETERMINED || rc == ERR_DEADLINE_EXCEEDED;
    if (is_refused || is_late || rc == ERR_SERVER_IS_BUSY)
        set_writes_max(v, f->region, f->count > 1 ? f->count / 2 : 1);
    if (is_refused && f->count == 1)
        warn_refused(f, rc);
    for (uint32_t i = 0; i < f->count; i++) {
        f->writes[i]->refused = rc;
        if (f->writes[i]->current)
            list_push_back(&v->unsent, &f->writes[i]->link);
    }
    flight_free(f);
}

/* Called when the leader has merged the first `merged_count` writes into its rows. Takes the others, if there are any,
 * out of the flight, so that they are sent again. */
static void requeue_unmerged(struct flight *f, uint32_t merged_count)
{
    while (f->count > merged_count) {
        struct eventual_write *w = f->writes[--f->count];
        if (w->current)
            list_push_front(&f->owner->unsent, &w->link);
        eventual_pending_release(w);
    }
}

/* Moves the unsent writes of a namespace behind all others, and keeps their order. */
static void send_last(struct node_eventual *v, uint32_t merge_ns)
{
    struct list last;
    list_init(&last);
    list_for_each_safe(node, &v->unsent)
        if (merge_ns_of(container_of(node, struct eventual_write, link)) == merge_ns) {
            list_remove(node);
            list_push_back(&last, node);
        }
    list_splice(&v->unsent, &last);
}

static void flight_end(struct flight *f, err_t rc, uint64_t hlc)
{
    f->owner->flight_count--;
    if (f->merge_ns != 0 && env_now(f->owner->node->env) - f->started_at >= SLOW_MERGE_NS)
        send_last(f->owner, f->merge_ns);
    if (rc == ERR_OK)
        flight_acknowledged(f, hlc);
    else
        flight_failed(f, rc);
}

/* ---- The start of a flight ---------------------------------------------------------------- */

/* Returns the error of a finished write, or else the first error of one of its commands. */
static err_t first_error(const struct region_write *w)
{
    err_t rc = w->rc;
    for (uint32_t i = 0; i < w->count && rc == ERR_OK; i++)
        rc = region_write_result(w, i)->rc;
    return rc;
}

static void flight_write_done(struct region_write *w)
{
    struct flight *f = container_of(w, struct flight, write);
    f->owner->under_way--;
    flight_end(f, first_error(w), w->hlc);
}

/* Called when this store, as the leader, has merged writes of the flight into its rows, or has failed. */
static void flight_merge_done(struct eventual_leader_merge *j)
{
    struct flight *f = container_of(j, struct flight, merge);
    if (j->rc == ERR_OK)
        requeue_unmerged(f, j->merged);
    flight_end(f, j->rc, j->hlc);
}

/* Decodes the body of a write. Sets `client_hlc` to the stamp of the row, so that the leader raises its clock to it, or
 * refuses the write if the stamp is too far ahead. */
static err_t read_command(struct bytes body, struct command *ret, struct err *e)
{
    struct eventual_row row;
    err_t rc = command_decode(COMMAND_EVENTUAL, body, ret, e);
    if (rc == ERR_OK && eventual_row_decode(ret->value, &row))
        ret->client_hlc = row.stamp;
    return rc;
}

enum write_class eventual_class_of(const struct command *commands, uint32_t count)
{
    struct eventual_row row;
    for (uint32_t i = 0; i < count; i++)
        if (!eventual_row_decode(commands[i].value, &row) || !row.deleted)
            return WRITE_GROWS;
    return WRITE_SHRINKS;
}

/* Starts a flight to a region that this store leads. */
static void send_here(struct flight *f)
{
    uint64_t deadline = env_now(f->owner->node->env) + LEADER_CALL_NS;
    f->commands = must_calloc(f->count, sizeof *f->commands);
    f->bodies = must_calloc(f->count, sizeof *f->bodies);
    for (uint32_t i = 0; i < f->count; i++)
        f->bodies[i] = f->writes[i]->body;
    if (f->merge_ns != 0) {
        f->merge = (struct eventual_leader_merge){ .owner = f->owner,
                                                   .bodies = f->bodies,
                                                   .count = f->count,
                                                   .deadline = deadline,
                                                   .done = flight_merge_done };
        eventual_leader_merge_start(&f->merge);
        return;
    }
    for (uint32_t i = 0; i < f->count; i++) {
        err_t rc = read_command(f->bodies[i], &f->commands[i], NULL);
        assert(rc == ERR_OK); /* this store has encoded it */
        (void)rc;
    }
    f->write = (struct region_write){ .commands = f->commands,
                                      .bodies = f->bodies,
                                      .count = f->count,
                                      .deadline = deadline,
                                      .write_class = eventual_class_of(f->commands, f->count),
                                      .done = flight_write_done };
    f->owner->under_way++;
    region_propose(f->owner->node->regions, &f->write);
}

/* Called when the leader's store has answered, or cannot be reached. */
static void flight_call_done(struct leader_call *call, const struct net_status *status,
                             struct bytes body)
{
    struct pb_field field;
    struct flight *f = container_of(call, struct flight, call);
    uint64_t hlc = 0, merged = 0;
    err_t rc = status->code;
    while (pb_next(&body, &field)) {
        if (field.number == PB_EVENTUAL_WRITES_RESPONSE_HLC && field.type == PB_VARINT)
            hlc = field.value;
        if (field.number == PB_EVENTUAL_WRITES_RESPONSE_MERGED && field.type == PB_VARINT)
            merged = field.value;
        if (field.number == PB_EVENTUAL_WRITES_RESPONSE_CONF_VER && field.type == PB_VARINT)
            f->epoch.conf_ver = field.value;
        if (field.number == PB_EVENTUAL_WRITES_RESPONSE_VERSION && field.type == PB_VARINT)
            f->epoch.version = field.value;
    }
    if (rc == ERR_OK && merged > 0 && merged < f->count)
        requeue_unmerged(f, (uint32_t)merged);
    flight_end(f, rc, hlc);
}

/* Sends the flight to the leader of its region. */
static void flight_start(struct flight *f)
{
    struct node_eventual *v = f->owner;
    struct buf body = { 0 };
    list_remove(&f->link);
    list_push_back(&v->flights, &f->link);
    v->flight_count++;
    f->started_at = env_now(v->node->env);
    if (f->store == v->node->node_id) {
        send_here(f);
        return;
    }
    for (uint32_t i = 0; i < f->count; i++)
        pb_append_item(&body, PB_EVENTUAL_WRITES_REQUEST_WRITES, f->writes[i]->body);
    pb_append_u64(&body, PB_EVENTUAL_WRITES_REQUEST_ACCEPTS_PARTIAL, f->merge_ns != 0);
    f->call.peer = (struct net_peer_call){ .method = NET_EVENTUAL_WRITES,
                                           .body = buf_bytes(&body),
                                           .deadline = env_now(v->node->env) + LEADER_CALL_NS };
    f->call.done = flight_call_done;
    leader_call_start(v->node->peers, f->store, &f->call);
    buf_free(&body);
}

/* ---- Grouping writes by region ------------------------------------------------------------ */

/* Finds the region of a key, and sets the flight's region, range and leader. False: no leader is known. */
static bool find_leader(struct node *n, struct bytes key, struct flight *ret)
{
    struct region_info here;
    struct kv_route route;
    if (!node_routes_find(n->routes, key, &route))
        return false;
    ret->region = route.region_id;
    ret->store = route.leader_store;
    must_append(&ret->start, route.start);
    must_append(&ret->end, route.end);
    /* If this store's replica knows no leader, the writes wait for one. A cached leader could hold the flight up. */
    if (region_info_at(n->regions, key, &here) == ERR_OK && !here.broken)
        ret->store = here.leads ? n->node_id : here.leader_store;
    return ret->store != 0;
}

/* Returns the size limit of a flight: half a log entry, but at most FLIGHT_BYTES. */
static size_t flight_bytes_max(const struct node_eventual *v)
{
    size_t entry = storage_entry_max(v->node->store) / 2;
    return entry < FLIGHT_BYTES ? entry : FLIGHT_BYTES;
}

/* Returns the flight that takes this write: one of `forming`, which are about to start, or a new one. NULL: the write
 * has to wait, for one of these reasons:
 * - Its region has a flight under way.
 * - The region's flight in `forming` is full, or its writes have another merge function (or none).
 * - There are FLIGHTS_MAX flights.
 * - No leader is known. */
static struct flight *flight_for(struct node_eventual *v, struct list *forming,
                                 const struct eventual_write *w)
{
    unsigned flights = v->flight_count, leaderless = 0;
    list_for_each(node, &v->flights)
        if (has_key(container_of(node, struct flight, link), w->key))
            return NULL;
    list_for_each(node, forming) {
        struct flight *f = container_of(node, struct flight, link);
        flights += f->store != 0;
        leaderless += f->store == 0;
        if (has_key(f, w->key))
            return f->store != 0 && f->merge_ns == merge_ns_of(w) && f->count < f->writes_max &&
                           f->bytes + w->body.len <= flight_bytes_max(v)
                       ? f
                       : NULL;
    }
    if (flights >= FLIGHTS_MAX)
        return NULL;
    struct flight *f = must_calloc(1, sizeof *f);
    f->owner = v;
    f->merge_ns = merge_ns_of(w);
    list_init(&f->link);
    bool has_leader = find_leader(v->node, w->key, f);
    /* A region without a leader gets an empty flight in `forming`, so that it is not looked up again in this round.
     * Exceptions: the region itself is unknown, or there are LEADERLESS_MAX such flights already. */
    if (!has_leader && (f->region == 0 || leaderless == LEADERLESS_MAX)) {
        flight_free(f);
        return NULL;
    }
    f->writes_max = writes_max(v, f->region);
    list_push_back(forming, &f->link);
    return has_leader ? f : NULL;
}

static void flight_add(struct flight *f, struct eventual_write *w)
{
    if (f->count == f->cap) {
        f->cap = f->cap == 0 ? 16 : 2 * f->cap;
        f->writes = must_realloc(f->writes, f->cap * sizeof *f->writes);
    }
    f->writes[f->count++] = eventual_pending_hold(w);
    f->bytes += STORAGE_COMMAND_HEADER + w->body.len;
}

/* Looks at the first ROUND_WRITES unsent writes, and sends those that need not wait; with `only_deletes`, only deletes.
 * Returns true if it has sent any. */
static bool send_round(struct node_eventual *v, bool only_deletes)
{
    struct list forming, later;
    list_init(&forming);
    list_init(&later);
    for (unsigned i = 0; i < ROUND_WRITES && !list_empty(&v->unsent); i++) {
        struct eventual_write *w =
            container_of(list_pop_front(&v->unsent), struct eventual_write, link);
        struct flight *f = only_deletes && !w->row.deleted ? NULL : flight_for(v, &forming, w);
        if (f != NULL)
            flight_add(f, w);
        else
            list_push_back(&later, &w->link);
    }
    list_splice(&v->unsent, &later);
    bool has_flights = false;
    while (!list_empty(&forming)) {
        struct flight *f = container_of(forming.next, struct flight, link);
        has_flights = has_flights || f->store != 0;
        if (f->store != 0)
            flight_start(f);
        else
            flight_free(f);
    }
    return has_flights;
}

/* Sends unsent writes. For FULL_NS after a leader has reported a full disk, deletes are sent first. Such a leader
 * accepts only deletes, and in the usual order they could wait behind many puts that it refuses. */
static void send_unsent(struct node_eventual *v, uint64_t now)
{
    if (now >= v->deletes_first_until || !send_round(v, /* only_deletes */ true))
        (void)send_round(v, /* only_deletes */ false);
}

/* Returns true if a route is older than an epoch of the same key. The version of a key's region grows with every split
 * and merge. `conf_ver` begins anew after a split, so it counts only within one version. */
static bool is_older(const struct pd_region_view *route, struct region_epoch epoch)
{
    return route->version != epoch.version ? route->version < epoch.version
                                           : route->conf_ver < epoch.conf_ver;
}

/* Returns true if this store may be a member of the key's region: the cached route lists a peer on this store, or the
 * route cannot tell, because it is missing or older than `epoch`. */
static bool expects_replica(struct node *n, struct bytes key, struct region_epoch epoch)
{
    struct kv_route route;
    struct pd_report report;
    if (!node_routes_find(n->routes, key, &route) ||
        pd_report_read_region(route.region, &report, NULL) != ERR_OK ||
        is_older(&report.region, epoch))
        return true;
    for (size_t i = 0; i < report.region.peer_count; i++)
        if (report.region.peers[i].store == n->node_id)
            return true;
    return false;
}

/* Returns true if this store has applied the writes, or is no member of their region any more. `s->writes` must not be
 * empty. */
static bool is_applied(const struct node_eventual *v, const struct sent_writes *s)
{
    const struct eventual_write *w = container_of(s->writes.next, struct eventual_write, link);
    struct region_info here;
    err_t rc = region_info_at(v->node->regions, w->key, &here);
    if (rc == ERR_OK)
        return here.applied_hlc >= s->hlc;
    /* This store has no usable replica. If it is about to get one from a snapshot, the writes must stay pending,
     * because the snapshot may be older than they are. That is the case while a snapshot is being installed
     * (ERR_UNAVAILABLE), and while this store is a member of the region, for example after it has missed a split. */
    return rc != ERR_UNAVAILABLE && !expects_replica(v->node, w->key, s->epoch);
}

/* Removes the sent writes whose log entries this store's replicas have applied. While a replica lags, `v->sent` can get
 * very long. So a call stops after CHECKS_MAX flights that are not applied yet, and the next call continues there. */
static void remove_applied(struct node_eventual *v)
{
    struct list later;
    list_init(&later);
    for (unsigned waiting = 0; waiting < CHECKS_MAX && !list_empty(&v->sent);) {
        struct sent_writes *s = container_of(list_pop_front(&v->sent), struct sent_writes, link);
        if (list_empty(&s->writes) || is_applied(v, s)) {
            sent_writes_end(v, s);
        } else {
            list_push_back(&later, &s->link);
            waiting++;
        }
    }
    list_splice(&v->sent, &later);
}

/* Lets the next turn send the writes that were refused or had to wait. */
static void timer_fired(struct env_timer *timer)
{
    struct node_eventual *v = container_of(timer, struct node_eventual, timer);
    v->send_due = true;
    if (v->unseen > 0)
        return;
    /* The rounds have gone through all unsent writes. Start over, and double the pause (exponential backoff). */
    v->unseen = eventual_pending_count(v->pending); /* an upper limit: some are sent already */
    v->repetitions++;
}

void eventual_send_soon(struct node_eventual *v)
{
    /* with flights under way, the write waits for an acknowledgement or for the timer */
    v->send_due = v->send_due || list_empty(&v->flights);
}

void eventual_send_turn(struct node_eventual *v)
{
    uint64_t now = env_now(v->node->env);
    if (!list_empty(&v->sent) && now - v->checked_at >= CHECK_NS) {
        v->checked_at = now;
        remove_applied(v);
    }
    /* While the journal still has the old stamps of writes that got new ones, nothing is sent (stamp.c). */
    if (v->send_due && v->last_stale_file == 0 && !list_empty(&v->unsent))
        send_unsent(v, now);
    /* The front of `v->unsent` may be full of writes for a region without a quorum. They must not block the writes
     * behind them, whose regions have leaders. So rounds follow each other after only ROUND_NS until each write was
     * looked at. `v->unseen` counts how many are left. */
    if (v->send_due)
        v->unseen =
            v->unseen > ROUND_WRITES && !list_empty(&v->unsent) ? v->unseen - ROUND_WRITES : 0;
    v->send_due = false;
    v->timer.fire = timer_fired;
    if ((!list_empty(&v->unsent) || !list_empty(&v->sent)) && !env_timer_active(&v->timer))
        env_timer_start(v->node->env, &v->timer,
                        v->unseen > 0 ? ROUND_NS
                                      : leader_call_pause_ns(v->repetitions, PAUSE_MAX_NS));
}

/* The result is an estimate. `v->unsent` is not sorted by stamp: refused writes go to its end, and so do those of a
 * slow merge function, and writes that have to wait, if there are very many. Only the first writes are compared, which
 * are usually the oldest. */
uint64_t eventual_oldest_stamp(const struct node_eventual *v)
{
    enum { COMPARED = 4096 };
    unsigned count = 0;
    uint64_t oldest = 0;
    list_for_each(node, &v->unsent) {
        const struct eventual_write *w = container_of(node, struct eventual_write, link);
        oldest = oldest == 0 || w->row.stamp < oldest ? w->row.stamp : oldest;
        if (++count == COMPARED)
            break;
    }
    list_for_each(node, &v->flights) {
        const struct eventual_write *w = container_of(node, struct flight, link)->writes[0];
        oldest = oldest == 0 || w->row.stamp < oldest ? w->row.stamp : oldest;
    }
    return oldest;
}

/* Counts a write that no leader has accepted, unless a later write has replaced it. `summary` also keeps one example:
 * the key and the error of the first refused write, or, if none was refused, the key of the last write. */
static void count_unsent(struct node_eventual_unsent *summary, const struct eventual_write *w)
{
    if (!w->current)
        return;
    summary->writes++;
    if (summary->refused != ERR_OK)
        return;
    summary->key = w->key;
    summary->refused = w->refused;
}

bool node_eventual_wait_is_over(const struct node_eventual *v, struct node_eventual_unsent *ret)
{
    uint64_t since = v->acknowledged_at > v->holds_since ? v->acknowledged_at : v->holds_since;
    *ret = (struct node_eventual_unsent){ 0 };
    if (!list_empty(&v->next_batch.waiters) || !list_empty(&v->running_batch.waiters))
        return false;
    if (list_empty(&v->unsent) && list_empty(&v->flights))
        return true;
    if (!v->holds_writes || env_now(v->node->env) - since < GIVE_UP_NS)
        return false;
    /* no leader has accepted a write for GIVE_UP_NS: the backup is made without the remaining ones */
    list_for_each(node, &v->unsent)
        count_unsent(ret, container_of(node, struct eventual_write, link));
    list_for_each(node, &v->flights) {
        const struct flight *f = container_of(node, struct flight, link);
        for (uint32_t i = 0; i < f->count; i++)
            count_unsent(ret, f->writes[i]);
    }
    return true;
}

void eventual_send_stop(struct node_eventual *v)
{
    env_timer_stop(v->node->env, &v->timer);
    list_for_each_safe(node, &v->flights) {
        struct flight *f = container_of(node, struct flight, link);
        if (f->store != v->node->node_id) /* else the region layer ends this flight */
            leader_call_cancel(&f->call);
    }
}

void eventual_send_free(struct node_eventual *v)
{
    assert(list_empty(&v->flights));
    map_free(&v->writes_max);
    while (!list_empty(&v->sent))
        sent_writes_end(v, container_of(v->sent.next, struct sent_writes, link));
}

/* ---- Writes from other stores ------------------------------------------------------------- */

/* Pending writes that another store has sent, because this store leads their region. */
struct received_writes {
    struct region_write write;
    struct eventual_leader_merge merge; /* only for writes to namespaces with a merge function */
    struct node_call call;
    struct node_eventual *owner;
    struct command *commands;
    struct bytes *bodies;
    bool accepts_partial;
    struct region_epoch epoch; /* of their region when they arrived */
};

/* Returns the epoch of the region that has the first write; zero: it is not on this store. */
static struct region_epoch current_epoch(const struct received_writes *r)
{
    uint8_t encoded[EVENTUAL_KEY_MAX];
    struct bytes key = eventual_encode_key(r->commands->namespace_id, r->commands->key, encoded);
    struct region_info info;
    if (region_info_at(r->owner->node->regions, key, &info) != ERR_OK)
        return (struct region_epoch){ 0 };
    return (struct region_epoch){ info.conf_ver, info.version };
}

/* Returns the epoch for the response. The sender may keep the writes pending until their cached route has reached this
 * epoch (expects_replica()), so it must be valid for all writes. If the region was split since they arrived, the
 * current epoch may be valid only for the first write. In that case the epoch at their arrival is returned. */
static struct region_epoch epoch_of_all(const struct received_writes *r)
{
    struct region_epoch current = current_epoch(r);
    return current.version == r->epoch.version ? current : r->epoch;
}

/* Answers the store that has sent the writes, and frees `r`. */
static void received_writes_end(struct received_writes *r, err_t rc, const char *why)
{
    struct buf reply = { 0 };
    node_put_status(&reply, PB_EVENTUAL_WRITES_RESPONSE_STATUS, rc, BYTES(why), 0);
    pb_append_u64(&reply, PB_EVENTUAL_WRITES_RESPONSE_HLC, r->write.hlc);
    if (rc == ERR_OK) {
        struct region_epoch epoch = epoch_of_all(r);
        pb_append_u64(&reply, PB_EVENTUAL_WRITES_RESPONSE_MERGED, r->merge.merged);
        pb_append_u64(&reply, PB_EVENTUAL_WRITES_RESPONSE_CONF_VER, epoch.conf_ver);
        pb_append_u64(&reply, PB_EVENTUAL_WRITES_RESPONSE_VERSION, epoch.version);
    }
    node_call_reply(&r->call, rc, &reply);
    buf_free(&reply);
    free(r->commands);
    free(r->bodies);
    free(r);
}

static void received_write_done(struct region_write *w)
{
    struct received_writes *r = container_of(w, struct received_writes, write);
    r->owner->under_way--;
    received_writes_end(r, first_error(w), w->error.msg);
}

static void received_merge_done(struct eventual_leader_merge *j)
{
    struct received_writes *r = container_of(j, struct received_writes, merge);
    r->write.hlc = j->hlc;
    received_writes_end(r, j->rc, j->error.msg);
}

/* Reads an EventualWritesRequest: sets `r->commands` and `r->bodies`, one of each for every write. */
static err_t read_bodies(struct received_writes *r, struct bytes in, struct err *e)
{
    struct pb_field f;
    uint32_t count = 0;
    for (struct bytes all = in; pb_next(&all, &f);)
        count += f.number == PB_EVENTUAL_WRITES_REQUEST_WRITES && f.type == PB_BYTES;
    if (count == 0 || count > COMMAND_COUNT_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "invalid number of writes in a request: %u", count);
    r->commands = calloc(count, sizeof *r->commands);
    r->bodies = calloc(count, sizeof *r->bodies);
    if (r->commands == NULL || r->bodies == NULL)
        return err_set(e, ERR_RESOURCE_EXHAUSTED, "no memory for %u writes", count);
    while (pb_next(&in, &f)) {
        if (f.number == PB_EVENTUAL_WRITES_REQUEST_ACCEPTS_PARTIAL && f.type == PB_VARINT)
            r->accepts_partial = f.value != 0;
        if (f.number != PB_EVENTUAL_WRITES_REQUEST_WRITES || f.type != PB_BYTES)
            continue;
        err_t rc = read_command(f.bytes, &r->commands[r->write.count], e);
        if (rc != ERR_OK)
            return rc;
        r->bodies[r->write.count++] = f.bytes;
    }
    return in.len == 0 ? ERR_OK : err_set(e, ERR_INVALID_ARGUMENT, "the request is malformed");
}

void eventual_receive(void *user, const struct node_call *call)
{
    struct node_eventual *v = user;
    struct received_writes *r = must_calloc(1, sizeof *r);
    struct err e = { 0 };
    r->owner = v;
    r->call = *call;
    err_t rc = read_bodies(r, call->request->body, &e);
    if (rc != ERR_OK) {
        received_writes_end(r, rc, e.msg);
        return;
    }
    r->epoch = current_epoch(r);
    struct eventual_row first;
    /* either all writes of a request are of namespaces with a merge function, or none is */
    if (eventual_row_decode(r->commands->value, &first) && first.merges) {
        r->merge = (struct eventual_leader_merge){ .owner = v,
                                                   .bodies = r->bodies,
                                                   .count = r->write.count,
                                                   .deadline = call->request->deadline,
                                                   .all_required = !r->accepts_partial,
                                                   .done = received_merge_done };
        eventual_leader_merge_start(&r->merge);
        return;
    }
    r->write.commands = r->commands;
    r->write.bodies = r->bodies;
    r->write.deadline = call->request->deadline;
    r->write.write_class = eventual_class_of(r->commands, r->write.count);
    r->write.done = received_write_done;
    v->under_way++;
    region_propose(v->node->regions, &r->write);
}
