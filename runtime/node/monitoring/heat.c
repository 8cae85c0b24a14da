#include "node/heat.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/crc32c.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "cluster/pd_client.h"
#include "commands/cluster_commands.h"
#include "serving/hot.h"
#include "parts.h"

/* interval between a node's requests while it has no column */
#define RETRY_NS (2 * SECOND)
/* how long a store that has lost its replica of region 1 keeps the details for its successor */
#define HANDOVER_NS (300 * SECOND)
enum { PAGE_BYTES_MAX = 1 << 20, DOUBT_TICKS = 10 };

struct node_heat {
    struct node *node;
    struct day day;
    uint64_t shown_ms;          /* its newest column at the last node_heat_if_changed() */
    struct pd_stats counted;    /* at the last column, or before this store became the PD leader */
    size_t peers_asked;         /* of region 1, since it became the PD leader */
    uint64_t former_leader;     /* 0: none, or it was asked */
    uint64_t details_until;     /* env_now(); 0: `day` has no details */
    uint64_t tick_ms, stamp_ms; /* the steady clock and the time of stamps at the last tick */
    uint64_t still_ticks;       /* since stamps last advanced */
    char path[CONFIG_PATH_MAX + 8];
    struct node_cluster_request request;
    struct value *arguments;
    uint64_t next_request; /* env_now() before which no columns are requested */
    bool asking, stopped, may_save;
};

/* ---- Copying ------------------------------------------------------------------------------ */

/* The command "cluster.heat": returns a page of the columns after `since_ms`. */
NODE_CLUSTER_COMMAND(heat)
{
    (void)durable, (void)e;
    uint64_t page_bytes = value_get_u64(arguments, "page_bytes", PAGE_BYTES_MAX);
    value_put_bytes(ret, BYTES(""));
    day_export(&n->parts->heat->day, value_get_u64(arguments, "since_ms", 0),
               /* with_details */ false, page_bytes < PAGE_BYTES_MAX ? page_bytes : PAGE_BYTES_MAX,
               &ret->bytes);
    return ERR_OK;
}

/* Starts again with an empty day when this store begins or ceases to keep the details. */
static void follow_region_1(struct node_heat *h)
{
    struct region_info info;
    uint64_t now = env_now(h->node->env);
    bool had_details = h->details_until != 0;
    if (region_info(h->node->regions, REGION_SYSTEM, &info) == ERR_OK)
        h->details_until = now + HANDOVER_NS;
    else if (now > h->details_until)
        h->details_until = 0;
    if (had_details != (h->details_until != 0)) {
        day_free(&h->day);
        h->next_request = 0;
    }
}

static void request_columns(struct node_heat *h, uint64_t store)
{
    h->asking = true;
    value_set_u64(h->arguments, "id", store);
    value_set_u64(h->arguments, "since_ms", day_newest_ms(&h->day));
    value_set_u64(h->arguments, "page_bytes", h->day.limits.page_bytes);
    node_cluster_run(h->node, h->details_until != 0 ? "store.history" : "cluster.heat",
                     h->arguments, &h->request);
}

static void column_request_done(struct node_cluster_request *request)
{
    struct node_heat *h = container_of(request, struct node_heat, request);
    uint64_t before_ms = day_newest_ms(&h->day);
    bool is_full = false;
    h->asking = false;
    if (request->result != NULL && !h->stopped && request->result->kind == VALUE_BYTES) {
        day_import(&h->day, buf_bytes(&request->result->bytes));
        is_full = request->result->bytes.len >= h->day.limits.page_bytes;
    }
    value_free(request->result);
    if (is_full && day_newest_ms(&h->day) > before_ms)
        request_columns(h, value_get_u64(h->arguments, "id", 0));
}

static void follow_leader(struct node_heat *h)
{
    struct node *n = h->node;
    uint64_t now = env_now(n->env), leader = node_pd_client_leader(n->pd_client);
    h->peers_asked = 0;
    if (leader != 0 && leader != n->node_id)
        h->former_leader = leader;
    pd_stats(n->pd, &h->counted);
    if (now < h->next_request || leader == 0 ||
        (h->details_until == 0 && n->config.http.address[0] == '\0'))
        return;
    h->next_request = now + (h->day.count == 0 ? RETRY_NS : DAY_STEP_MS * MS);
    request_columns(h, leader);
}

/* ---- The PD leader ------------------------------------------------------------------------ */

/* Asks the former PD leader or the next replica of region 1 for newer columns. False: all were asked. */
static bool ask_next_peer(struct node_heat *h)
{
    struct pd_region_view r;
    if (h->details_until == 0 || !pd_find_region(h->node->pd, REGION_SYSTEM, &r))
        return false;
    if (h->former_leader != 0 && r.peer_count == 1) { /* the only replica has moved here */
        request_columns(h, h->former_leader);
        h->former_leader = 0;
        return true;
    }
    while (h->peers_asked < r.peer_count) {
        const struct pd_peer_view *peer = &r.peers[h->peers_asked++];
        if (peer->alive && peer->store != h->node->node_id) {
            request_columns(h, peer->store);
            return true;
        }
    }
    return false;
}

/* Returns the time of stamps, which ignores the jump of one clock among several. But the stamps of a single store
 * stand still after its clock was set back. Then this is the wall clock, or 0 while that is in doubt. */
static uint64_t read_clock_ms(struct node_heat *h)
{
    uint64_t tick_ms = env_now(h->node->env) / MS,
             stamp_ms = hlc_physical(region_hlc(h->node->regions));
    bool stands_still = stamp_ms < h->stamp_ms + (tick_ms - h->tick_ms) / 2;
    h->tick_ms = tick_ms;
    h->stamp_ms = stamp_ms;
    h->still_ticks = stands_still ? h->still_ticks + 1 : 0;
    if (!stands_still)
        return stamp_ms;
    return h->still_ticks > DOUBT_TICKS ? node_wall_ms(h->node) : 0;
}

/* Adds a column of the present load, unless this half minute has one. */
static void add_column_if_due(struct node_heat *h, uint64_t now_ms)
{
    struct pd_view view;
    struct err e = { 0 };
    if (day_newest_ms(&h->day) > now_ms + DAY_OLD_STEP_MS) /* the clock was ahead */
        day_drop_after(&h->day, now_ms);
    if (now_ms / DAY_STEP_MS <= day_newest_ms(&h->day) / DAY_STEP_MS)
        return;
    /* a new PD leader first waits for the reports of all stores */
    if (pd_get_recent_view(h->node->pd, &view, &e) != ERR_OK || view.session_ms < PD_REPORTS_MS ||
        ask_next_peer(h))
        return;
    struct pd_stats before = h->counted;
    pd_stats(h->node->pd, &h->counted);
    struct pd_stats since = h->counted;
    for (int kind = 0; kind <= PD_CANCEL; kind++)
        since.accepted_of[kind] -= before.accepted_of[kind];
    view.now_ms = now_ms;
    day_record(&h->day, &view, &since);
}

void node_heat_tick(struct node_heat *h)
{
    hot_tick(h->node->calls.hot, env_now(h->node->env));
    if (h->stopped || h->asking || h->node->state != NODE_SERVING)
        return;
    uint64_t now_ms = read_clock_ms(h);
    follow_region_1(h);
    if (!pd_is_leader(h->node->pd))
        follow_leader(h);
    else if (now_ms != 0 && !region_doubts_clock(h->node->regions))
        add_column_if_due(h, now_ms);
}

/* ---- Reading ------------------------------------------------------------------------------ */

struct day *node_heat_day(struct node *n)
{
    return &n->parts->heat->day;
}

struct value *node_heat_if_changed(struct node_heat *h)
{
    if (day_newest_ms(&h->day) == h->shown_ms)
        return NULL;
    struct value *v = value_new(VALUE_BYTES);
    day_export(&h->day, /* since_ms */ 0, /* with_details */ false, SIZE_MAX, &v->bytes);
    h->shown_ms = day_newest_ms(&h->day);
    return v;
}

/* ---- Opening and closing ------------------------------------------------------------------ */

/* The file is removed, so that its keys do not outlast the day. */
static void load(struct node_heat *h)
{
    struct env *env = h->node->env;
    struct buf file = { 0 };
    uint32_t checksum;
    if (env_read_file(env, h->path, DAY_BYTES_MAX, &file, NULL) != ERR_OK)
        return;
    struct bytes in = buf_bytes(&file);
    if (take_u32(&in, &checksum) && checksum == crc32c(0, in))
        day_import(&h->day, in);
    else
        logger_warn(h->node->log, "the saved day of load is damaged, and is dropped",
                    logger_text("file", h->path));
    h->details_until = env_now(env) + HANDOVER_NS;
    (void)!env_remove(env, h->path, NULL);
    buf_free(&file);
}

void node_heat_save(struct node_heat *h)
{
    struct buf file = { 0 };
    struct err e = { 0 };
    if (h == NULL || !h->may_save)
        return;
    must_append(&file, BYTES("0000"));
    day_export(&h->day, /* since_ms */ 0, /* with_details */ true, SIZE_MAX, &file);
    store_u32(file.data, crc32c(0, bytes_from(file.data + 4, file.len - 4)));
    if (env_write_file(h->node->env, h->path, buf_bytes(&file), &e) != ERR_OK)
        logger_warn(h->node->log, "the day of load could not be saved", logger_err(&e));
    buf_free(&file);
}

struct node_heat *node_heat_new(struct node *n)
{
    struct node_heat *h = must_calloc(1, sizeof *h);
    h->node = n;
    n->calls.hot = hot_new(env_now(n->env));
    h->arguments = value_new(VALUE_MAP);
    h->request.done = column_request_done;
    h->day.limits = DAY_LIMITS;
    if (n->config.memory_bytes / 16 < DAY_BYTES_MAX)
        h->day.limits.bytes = n->config.memory_bytes / 16;
    snprintf(h->path, sizeof h->path, "%s/LOAD", n->config.data_dir);
    load(h);
    return h;
}

void node_heat_stop(struct node_heat *h)
{
    if (h == NULL)
        return;
    h->stopped = true;
    /* Rules may forbid the sampled keys on this disk. */
    h->may_save = h->details_until != 0 && h->day.count > 0 &&
                  (script_host_rules_digest(h->node->scripts) == 0 ||
                   node_pd_client_metadata(h->node->pd_client)->store_count <= 1);
}

void node_heat_free(struct node_heat *h)
{
    if (h == NULL)
        return;
    day_free(&h->day);
    value_free(h->arguments);
    hot_free(h->node->calls.hot);
    free(h);
}
