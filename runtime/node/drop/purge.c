#include "purge.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "eventual/eventual.h"
#include "node_int.h"
#include "region/background.h"
#include "storage/apps.h"
#include "storage/rows.h"

#define TICK_NS    SECOND
#define TIMEOUT_NS (10 * TICK_NS) /* of a batch */
enum {
    ROUND_TICKS = 10,   /* between two rounds, unless another namespace was dropped */
    REQUESTS_MAX = 256, /* of followers in one round */
    CHECKS_KEPT = 64,
};

struct purge_range {
    struct list link;
    uint64_t region;
    struct buf start, end; /* encoded keys; `start` advances */
    bool leads;
    bool is_requested; /* it is cleared even if this store has no row in it */
    uint64_t check;    /* the number of the check that it belongs to; 0: none */
};

/* A purge of one region, for node_purge_confirm(). */
struct purge_check {
    uint64_t number, region, version; /* `number` 0: the place is free, or a write has failed */
    size_t dropped;                   /* namespaces in the region */
    size_t ranges;                    /* that are left */
};

struct node_purge {
    struct node *node;
    struct node_eventual *eventual;
    struct env_timer timer, pause /* between two batches */;
    unsigned slowdown;   /* of the batch */
    bool clears_results; /* a COMMAND_CLEAR deletes recorded results too */
    bool advances;       /* the range has no row before the command's key */
    bool stopped;
    unsigned ticks; /* since the last round began */
    size_t dropped; /* how many namespaces were dropped then */
    struct list
        ranges; /* struct purge_range: what is left of the round; the first is being purged */
    unsigned requests;                      /* of followers, since the last round began */
    struct purge_check checks[CHECKS_KEPT]; /* by their number */
    uint64_t last_check;
    struct node_cluster_request to_leader;
    struct value *arguments; /* of `to_leader`; NULL: it has ended */

    struct env_lane *lane; /* NULL until there is something to purge */
    struct env_job job;
    err_t rc;
    struct err error;
    /* The batch is one command. */
    struct buf bytes; /* its body; empty: there is none */
    struct bytes body;
    struct command command;
    struct region_write write;
};

static void set_key(struct buf *to, struct bytes key)
{
    buf_clear(to);
    must_append(to, key);
}

static struct purge_range *first_range(struct node_purge *p)
{
    return container_of(p->ranges.next, struct purge_range, link);
}

/* Returns the check of the first range; NULL: it has none. */
static struct purge_check *running_check(struct node_purge *p)
{
    uint64_t number = first_range(p)->check;
    struct purge_check *c = &p->checks[number % CHECKS_KEPT];
    return number != 0 && c->number == number ? c : NULL;
}

static void range_free(struct purge_range *r)
{
    list_remove(&r->link);
    buf_free(&r->start);
    buf_free(&r->end);
    free(r);
}

/* ---- A batch ------------------------------------------------------------------------------ */

static void add_command(struct node_purge *p, enum command_kind kind, struct bytes key,
                        struct bytes value)
{
    p->command = (struct command){ .kind = kind,
                                   .namespace_id = load_u32_be(key.data),
                                   .key = bytes_from(key.data + 4, key.len - 4),
                                   .value = value };
    must(command_encode(&p->command, &p->bytes));
}

/* Makes a batch that clears the key's namespace within the range. */
static bool add_clear(void *user, struct bytes key, bool raw, bool versioned)
{
    struct node_purge *p = user;
    struct bytes start = buf_bytes(&first_range(p)->start), end = buf_bytes(&first_range(p)->end);
    struct bytes ns = bytes_from(key.data, 4);
    (void)raw, (void)versioned;
    bool ends_within = end.len > ns.len && memcmp(end.data, ns.data, ns.len) == 0;
    add_command(p, COMMAND_CLEAR, bytes_compare(start, ns) > 0 ? start : ns,
                ends_within ? bytes_from(end.data + ns.len, end.len - ns.len) : BYTES(""));
    return false;
}

/* Makes a batch that removes the app of the range's first namespace that has one, if there is any. */
static err_t add_app(struct node_purge *p, const struct purge_range *r)
{
    struct bytes start = buf_bytes(&r->start);
    uint32_t first = load_u32_be(start.data), ns = first - 1;
    uint8_t later[4];
    err_t rc = storage_app_next(p->node->store, r->region, &ns, &p->error);
    store_u32_be(later, ns);
    if (rc == ERR_OK && ns != 0 && storage_key_compare(ns, BYTES(""), buf_bytes(&r->end)) < 0)
        add_command(p, COMMAND_APP, ns == first ? start : bytes_from(later, sizeof later),
                    BYTES(""));
    return rc;
}

/* Makes a batch that clears a namespace of the range which has recorded results, though perhaps no row. */
static err_t add_results(struct node_purge *p, const struct purge_range *r)
{
    uint32_t first = load_u32_be(r->start.data), ns = 0;
    uint32_t last = load_u32_be(r->end.data) - (r->end.len == sizeof ns);
    uint8_t key[4];
    err_t rc = storage_find_results(p->node->store, r->region, first, last, &ns, &p->error);
    store_u32_be(key, ns);
    if (rc == ERR_OK && ns != 0)
        (void)add_clear(p, bytes_from(key, sizeof key), /* raw */ true, /* versioned */ true);
    return rc;
}

/* In the lane. */
static void read_keys(struct env_job *job)
{
    struct node_purge *p = container_of(job, struct node_purge, job);
    struct purge_range *r = first_range(p);
    struct storage_range range = { .start = buf_bytes(&r->start), .end = buf_bytes(&r->end) };
    buf_clear(&p->bytes);
    p->rc = add_app(p, r);
    if (p->rc == ERR_OK && p->bytes.len == 0 && r->is_requested) {
        (void)add_clear(p, range.start, /* raw */ true, /* versioned */ true);
        r->is_requested = false;
    }
    if (p->rc == ERR_OK && p->bytes.len == 0 && r->check != 0 && p->clears_results)
        p->rc = add_results(p, r);
    p->advances = p->bytes.len == 0;
    if (p->rc == ERR_OK && p->bytes.len == 0)
        p->rc = storage_each_key(p->node->store, &range, add_clear, p, &p->error);
    p->body = buf_bytes(&p->bytes);
    if (p->rc == ERR_OK && p->body.len > 0)
        p->rc = command_decode(p->command.kind, p->body, &p->command, &p->error);
}

/* Reads the next batch: of the first range if `goes_on`, else of the one after it. */
static void next_batch(struct node_purge *p, bool goes_on)
{
    p->slowdown = region_background_slowdown(p->node->regions, ENV_SLOWDOWN_MAX);
    p->clears_results = node_pd_client_places(p->node->pd_client);
    if (!goes_on && running_check(p) != NULL)
        running_check(p)->ranges--;
    if (!goes_on)
        range_free(first_range(p));
    if (!p->stopped && !list_empty(&p->ranges))
        env_work(p->lane, &p->job);
}

/* The next batch begins with the command's key, which has no rows now. After an error the next round tries again: the
 * region may have changed, or have another leader. */
static void batch_written(struct region_write *w)
{
    struct node_purge *p = container_of(w, struct node_purge, write);
    const struct command *last = &p->command;
    uint8_t key[REGION_KEY_MAX];
    store_u32_be(key, last->namespace_id);
    if (last->key.len > 0)
        memcpy(key + 4, last->key.data, last->key.len);
    if (p->advances)
        set_key(&first_range(p)->start, bytes_from(key, 4 + last->key.len));
    if (w->rc != ERR_OK && running_check(p) != NULL)
        running_check(p)->number = 0;
    if (w->rc == ERR_OK && !p->stopped)
        env_timer_start(p->node->env, &p->pause,
                        region_background_written(p->node->regions, w, p->slowdown));
    else
        next_batch(p, /* goes_on */ false);
}

static void pause_ended(struct env_timer *timer)
{
    next_batch(container_of(timer, struct node_purge, pause), /* goes_on */ true);
}

static void leader_answered(struct node_cluster_request *request)
{
    struct node_purge *p = container_of(request, struct node_purge, to_leader);
    value_free(request->result);
    value_free(p->arguments);
    p->arguments = NULL;
}

/* Nothing waits for the answer: the next round finds the rows that are still there. */
static void tell_leader(struct node_purge *p)
{
    if (p->arguments != NULL || p->command.kind != COMMAND_CLEAR)
        return;
    p->arguments = value_new(VALUE_MAP);
    value_set_u64(p->arguments, "region", first_range(p)->region);
    value_set_u64(p->arguments, "id", p->command.namespace_id);
    p->to_leader = (struct node_cluster_request){ .done = leader_answered };
    node_cluster_run(p->node, "namespace.purge", p->arguments, &p->to_leader);
}

static void keys_read(struct env_job *job)
{
    struct node_purge *p = container_of(job, struct node_purge, job);
    struct node *n = p->node;
    if (p->rc != ERR_OK)
        logger_warn(n->log, "the rows of a dropped namespace could not be read",
                    logger_err(&p->error));
    bool has_batch = p->rc == ERR_OK && p->body.len > 0 && !p->stopped;
    if (has_batch && !first_range(p)->leads)
        tell_leader(p);
    if (!has_batch || !first_range(p)->leads) {
        next_batch(p, /* goes_on */ false);
        return;
    }
    p->write = (struct region_write){ .commands = &p->command,
                                      .bodies = &p->body,
                                      .count = 1,
                                      .deadline = env_now(n->env) + TIMEOUT_NS,
                                      .write_class = WRITE_UPKEEP,
                                      .done = batch_written };
    region_propose(n->regions, &p->write);
}

/* ---- A round ------------------------------------------------------------------------------ */

/* Goes through the regions and the namespaces together, because both are in the order of their keys. */
struct walk {
    struct node_purge *purge;
    const struct storage_namespace *at, *end;
    bool has_followers; /* the walk includes regions that this store does not lead */
    bool is_requested;
    struct purge_check *check; /* gets the ranges; may be NULL */
};

static void add_ranges(void *user, const struct region_info *region)
{
    struct walk *w = user;
    struct purge_range *r = NULL; /* the range of the namespace before, if that is dropped too */
    bool takes_part = region->leads || (w->has_followers && !region->broken);
    for (const struct storage_namespace *ns = w->at; takes_part && ns < w->end; ns++) {
        uint8_t ids[2][4];
        store_u32_be(ids[0], ns->id);
        store_u32_be(ids[1], ns->id + 1);
        struct bytes start = bytes_from(ids[0], 4), end = bytes_from(ids[1], 4);
        if (!region->end_unbounded && bytes_compare(start, region->end) >= 0)
            return;
        w->at = ns;
        if (!storage_namespace_is_dropped(ns) || bytes_compare(end, region->start) <= 0)
            continue;
        /* Ids that `flotilla recover` has skipped may have rows, which stay. */
        if (r == NULL || !bytes_equal(buf_bytes(&r->end), start)) {
            r = must_calloc(1, sizeof *r);
            r->region = region->id;
            r->leads = region->leads;
            r->is_requested = w->is_requested;
            if (w->check != NULL) {
                r->check = w->check->number;
                w->check->ranges++;
            }
            list_init(&r->link);
            list_push_back(&w->purge->ranges, &r->link);
            set_key(&r->start, bytes_compare(start, region->start) > 0 ? start : region->start);
        }
        set_key(&r->end,
                region->end_unbounded || bytes_compare(end, region->end) < 0 ? end : region->end);
    }
}

static bool open_lane(struct node_purge *p)
{
    return p->lane != NULL ||
           env_lane_open(p->node->env, ENV_LANE_BULK, "node-purge", &p->lane, &p->error) == ERR_OK;
}

static void begin_round(struct node_purge *p, const struct pd_metadata *m)
{
    struct node *n = p->node;
    struct walk walk = { p, m->namespaces, m->namespaces + m->namespace_count,
                         .has_followers =
                             p->ticks >= ROUND_TICKS /* after a drop, leaders go first */ };
    p->ticks = p->requests = 0;
    for (const struct storage_namespace *ns = walk.at; ns < walk.end; ns++)
        if (storage_namespace_is_dropped(ns))
            node_eventual_forget(p->eventual, ns->id);
    if (!open_lane(p))
        return; /* the next round tries again */
    region_each(n->regions, add_ranges, &walk);
    next_batch(p, /* goes_on */ true);
}

static size_t count_dropped(const struct pd_metadata *m, const struct region_info *region)
{
    uint32_t first = region->start.len >= 4 ? load_u32_be(region->start.data) : 0;
    size_t count = 0;
    for (size_t i = 0; i < m->namespace_count; i++) {
        const struct storage_namespace *ns = &m->namespaces[i];
        count += ns->id >= first && storage_namespace_is_dropped(ns) &&
                 (region->end_unbounded || storage_key_compare(ns->id, BYTES(""), region->end) < 0);
    }
    return count;
}

bool node_purge_confirm(struct node_purge *p, uint64_t region)
{
    struct region_info info;
    if (p == NULL || p->stopped || region_info(p->node->regions, region, &info) != ERR_OK ||
        !info.leads)
        return true;
    const struct pd_metadata *m = node_pd_client_metadata(p->node->pd_client);
    size_t dropped = count_dropped(m, &info);
    if (dropped == 0 || !open_lane(p))
        return true;
    for (const struct purge_check *c = p->checks; c < p->checks + CHECKS_KEPT; c++)
        if (c->number != 0 && c->region == region && c->version == info.version &&
            c->dropped == dropped)
            return c->ranges == 0;
    struct purge_check *c = &p->checks[++p->last_check % CHECKS_KEPT];
    bool was_idle = list_empty(&p->ranges);
    *c = (struct purge_check){
        .number = p->last_check, .region = region, .version = info.version, .dropped = dropped
    };
    /* The check clears even if it sees no row, because the log may have rows that are not applied yet. */
    add_ranges(&(struct walk){ p, m->namespaces, m->namespaces + m->namespace_count,
                               .is_requested = true, .check = c },
               &info);
    if (was_idle)
        next_batch(p, /* goes_on */ true);
    return false;
}

err_t node_purge_for_follower(struct node_purge *p, const struct value *arguments,
                              struct node_cluster_request *request)
{
    struct region_info region = { 0 };
    if (p == NULL || p->stopped || p->lane == NULL)
        return err_set(&request->error, ERR_UNAVAILABLE, "this store does not purge now");
    if (region_info(p->node->regions, value_get_u64(arguments, "region", 0), &region) != ERR_OK ||
        !region.leads) {
        request->leader = region.leader_store;
        return err_set(&request->error, ERR_NOT_LEADER, "this store does not lead the region");
    }
    const struct storage_namespace *ns = pd_metadata_find_namespace(
        node_pd_client_metadata(p->node->pd_client), (uint32_t)value_get_u64(arguments, "id", 0));
    bool was_idle = list_empty(&p->ranges);
    if (ns != NULL && p->requests++ < REQUESTS_MAX)
        add_ranges(&(struct walk){ p, ns, ns + 1, .is_requested = true }, &region);
    if (was_idle)
        next_batch(p, /* goes_on */ true);
    return ERR_OK;
}

static void tick(struct env_timer *timer)
{
    struct node_purge *p = container_of(timer, struct node_purge, timer);
    const struct pd_metadata *m = node_pd_client_metadata(p->node->pd_client);
    size_t dropped = 0;
    for (size_t i = 0; i < m->namespace_count; i++)
        dropped += storage_namespace_is_dropped(&m->namespaces[i]);
    if (dropped > 0 && list_empty(&p->ranges) &&
        (dropped != p->dropped || ++p->ticks >= ROUND_TICKS)) {
        p->dropped = dropped;
        begin_round(p, m);
    }
    env_timer_start(p->node->env, &p->timer, TICK_NS);
}

struct node_purge *node_purge_new(struct node *n, struct node_eventual *eventual)
{
    struct node_purge *p = must_calloc(1, sizeof *p);
    p->node = n;
    p->eventual = eventual;
    p->timer.fire = tick;
    p->pause.fire = pause_ended;
    p->job = (struct env_job){ .run = read_keys, .done = keys_read };
    list_init(&p->ranges);
    env_timer_start(n->env, &p->timer, TICK_NS);
    return p;
}

void node_purge_stop(struct node_purge *p)
{
    if (p == NULL)
        return;
    p->stopped = true;
    env_timer_stop(p->node->env, &p->timer);
    env_timer_stop(p->node->env, &p->pause);
    env_lane_close(p->lane);
}

void node_purge_free(struct node_purge *p)
{
    if (p == NULL)
        return;
    while (!list_empty(&p->ranges))
        range_free(first_range(p));
    buf_free(&p->bytes);
    free(p);
}
