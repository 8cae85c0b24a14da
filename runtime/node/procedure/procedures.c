#include "call.h"

#include <assert.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "overload.h"
#include "txn/queues.h"

enum { NO_ROOM_BACKOFF_MS = 100, RUNNERS_MAX = 4096 };
#define TIMER_NS (60 * SECOND) /* deadline of a timer's call */

#define PAUSE_NS (2 * SECOND) /* the longest of a call whose procedure keeps exceeding its budget */

/* ---- Calls ---- */

struct procedure_call *procedure_call_new(struct node_procedures *p)
{
    struct procedure_call *c = must_malloc(sizeof *c);
    memset(c, 0, offsetof(struct procedure_call, room));
    c->owner = p;
    c->sample.weight = hot_pick(p->node->calls.hot);
    c->since = region_hlc(p->node->regions);
    c->turn.due = p->last_place = c->since > p->last_place ? c->since : p->last_place + 1;
    list_init(&c->arrival);
    list_init(&c->link);
    arena_init(&c->arena, PB_ARENA_BYTES_MAX, c->room, sizeof c->room);
    return c;
}

/* The home of a timer's call follows its namespace in memory. */
static struct bytes timer_name(const struct procedure_call *c)
{
    return bytes_from(c->home.data - sizeof c->ns, sizeof c->ns + c->home.len);
}

void procedure_call_free(struct procedure_call *c)
{
    struct node_procedures *p = c->owner;
    assert(c->queue == NULL && c->alone == NULL && c->wait.places == NULL &&
           !list_linked(&c->link));
    if (c->request.request == NULL) {
        map_remove(&p->timers, timer_name(c));
        pool_add(&p->running_timers, c->ns, -1);
    }
    procedure_settle_credit(c, /* has_result */ false);
    if (c->queued_ns > 0)
        tally_add(p->workers.tally, c->ns, TALLY_QUEUED_NS, c->queued_ns);
    if (c->wait.is_ahead && !p->stopped)
        procedure_wake_waiters(c);
    if (c->wait.counts != NULL) {
        pool_add(&p->waiters, c->ns, -1);
        c->wait.counts->waiters--;
    }
    env_timer_stop(p->node->env, &c->wait.timer);
    txn_waiter_remove(p->txn, &c->pause);
    account_hold(&p->large_results, &c->counted, 0);
    buf_free(&c->last.result);
    buf_free(&c->last.log);
    buf_free(&c->last.quoted);
    buf_free(&c->last.events);
    buf_free(&c->last.locked_key);
    buf_free(&c->last.home);
    buf_free(&c->keys);
    buf_free(&c->sample.uses);
    procedure_trace_free(c->trace);
    arena_free(&c->arena);
    free(c);
}

err_t procedure_hold_large(struct procedure_call *c, size_t bytes, struct err *e)
{
    struct account *large = &c->owner->large_results;
    account_hold(large, &c->counted, 0);
    if (bytes <= SCRIPT_APP_REDIS_VALUES_MAX)
        return ERR_OK;
    if (large->used > 0 && !account_has_room(large, bytes))
        return err_set(e, ERR_SERVER_IS_BUSY,
                       "other large replies use the memory of this node: try again soon");
    account_hold(large, &c->counted, bytes);
    return ERR_OK;
}

err_t procedure_hold_memory(struct procedure_call *c, size_t bytes, struct err *e)
{
    /* On its connection, it would leave no room for the other calls of that node. */
    if (c->last.result.len > SCRIPT_APP_REDIS_VALUES_MAX)
        return procedure_hold_large(c, bytes + c->last.result.len, e);
    bytes += c->last.result.len;
    return bytes > NET_ANSWER_SMALL ? node_call_hold(&c->request, bytes, e) : ERR_OK;
}

bool procedure_region_at(const struct node *n, uint32_t ns, struct bytes key,
                         struct region_info *ret)
{
    uint8_t room[REGION_KEY_MAX], *at = room;
    put_u32_be(&at, ns);
    put_bytes(&at, key);
    return region_info_at(n->regions, bytes_from(room, (size_t)(at - room)), ret) == ERR_OK;
}

/* ---- Habits ---- */

static void pause_ended(struct env_timer *timer)
{
    struct procedure_call *c = container_of(timer, struct procedure_call, wait.timer);
    env_timer_stop(c->owner->node->env, timer);
    list_remove(&c->link);
    procedure_enqueue(c);
}

bool procedure_follows_habit(struct procedure_call *c)
{
    struct node_procedures *p = c->owner;
    struct procedure_habit *habit = procedure_habit_of(&p->habits, c->ns, c->report.procedure);
    uint64_t now = env_now(p->node->env), half = c->deadline > now ? (c->deadline - now) / 2 : 0;
    uint64_t max_ns = half < PAUSE_NS ? half : PAUSE_NS;
    uint64_t pause_ns = procedure_habit_take_pause(habit, now, max_ns);
    if (pause_ns > max_ns) {
        procedure_refuse(c, ERR_SERVER_IS_BUSY,
                         "the last calls of the procedure have all exceeded their budget, so few "
                         "may run: nothing was done; see flotilla app status",
                         (struct region_hint){ 0 });
    } else if (pause_ns > 0) {
        list_push_back(&p->paused, &c->link);
        c->wait.timer.fire = pause_ended;
        env_timer_start(p->node->env, &c->wait.timer, pause_ns);
    } else if (procedure_habit_spreads(habit)) {
        buf_clear(&c->keys);
        txn_put_key(&c->keys, c->home);
        procedure_run_alone(c, /* is_guess */ true);
    } else {
        return false;
    }
    return true;
}

/* ---- Waiters ---- */

void node_procedures_cancel(struct procedure_call *c)
{
    procedure_abandon(c);
    c->is_cancelled = true;
    if (c->wait.began != 0)
        env_timer_start(c->owner->node->env, &c->wait.timer, 0);
}

static void cancelled(void *call)
{
    node_procedures_cancel(call);
}

bool procedure_begin_wait(struct procedure_call *c, void (*wake)(struct env_timer *timer))
{
    struct node_procedures *p = c->owner;
    const struct node *n = p->node;
    uint64_t now = env_now(n->env);
    struct err e;
    if (c->wait.began == 0 && !pool_has_room(&p->waiters, c->ns, 1, n->config.procedures.waiters)) {
        tally_add(p->workers.tally, c->ns, TALLY_REFUSALS, 1);
        err_set(&e, ERR_RESOURCE_EXHAUSTED,
                "too many calls are in tx:wait() on this node (procedures.waiters is %u): nothing "
                "was done; let fewer wait, or raise the option",
                n->config.procedures.waiters);
        procedure_set_error(c, e.code, e.msg);
        return false;
    }
    c->wait.timer.fire = wake;
    bool has_room =
        c->request.net == NULL || net_call_try_park(c->request.net, pool_held(&p->waiters, c->ns));
    if (c->wait.began == 0) {
        pool_add(&p->waiters, c->ns, 1);
        c->wait.counts = procedure_stats_find(p->stats, c->ns, c->report.procedure);
        c->wait.counts->waiters++;
        c->wait.began = now;
        if (!has_room) {
            c->wait.until = 0;
            c->wait.backoff_ms = NO_ROOM_BACKOFF_MS;
        }
        if (c->request.net != NULL)
            net_call_on_cancel(c->request.net, cancelled, c);
    }
    if (n->state != NODE_SERVING || c->is_cancelled)
        c->wait.until = 0;
    env_timer_start(n->env, &c->wait.timer, c->wait.until > now ? c->wait.until - now : 0);
    return true;
}

/* ---- Timers ---- */

static bool run_timer(void *self, uint32_t ns, struct bytes key)
{
    struct node_procedures *p = self;
    uint32_t retention_s;
    if (!pool_has_room(&p->running_timers, ns, 1, p->txn->limits->call.timers) ||
        pool_held(&p->without_credit.timers, ns) > 0) /* more would leave callers no turn */
        return false;
    if (p->stopped || node_txn_check_namespace(p->txn, ns, &retention_s, NULL) != ERR_OK ||
        pd_paused_in_effect(&node_pd_client_metadata(p->node->pd_client)->paused, ns).is_paused)
        return true;
    struct procedure_call *c = procedure_call_new(p);
    uint8_t *at = must_have(arena_alloc(&c->arena, sizeof ns + key.len));
    put_u32(&at, ns);
    c->home = bytes_from(at, key.len);
    put_bytes(&at, key);
    if (map_get(&p->timers, timer_name(c)) != NULL) {
        arena_free(&c->arena);
        free(c);
        return true;
    }
    must(map_put(&p->timers, timer_name(c), c, NULL));
    pool_add(&p->running_timers, ns, 1);
    c->ns = ns;
    c->retention_s = retention_s;
    c->home_is_final = c->is_admitted = true;
    c->deadline = env_now(p->node->env) + TIMER_NS;
    if (node_txn_is_redis(p->txn, ns)) /* its timers free the rows of deleted keys */
        procedure_enqueue(c);
    else
        procedure_begin_with_credit(c);
    return true;
}

/* ---- Opening and closing ---- */

static const struct node_method methods[] = {
    NODE_METHOD(NET_CALL, "Call", procedure_handle_call, NEEDS_CALL, GATEWAY_ALLOWED, REPEAT_UNSAFE,
                AUDIT_NEVER, .may_wait = true),
    NODE_METHOD(NET_DOWNLOAD, "Download", procedure_handle_download, NEEDS_NODE, GATEWAY_ALLOWED,
                REPEAT_SAFE, AUDIT_NEVER),
};

struct node_procedures *node_procedures_new(struct node *n, struct node_txn *txn,
                                            struct node_apps *apps, struct procedure_stats *stats)
{
    struct node_procedures *p = must_malloc(sizeof *p);
    *p = (struct node_procedures){ .node = n, .txn = txn, .apps = apps, .stats = stats };
    map_init(&p->timers, storage_ident(n->store)->incarnation); /* unknown to clients */
    map_init(&p->lines, p->timers.seed);
    list_init(&p->waiting_alone);
    list_init(&p->paused);
    list_init(&p->downloads);
    list_init(&p->unstored);
    list_init(&p->without_credit.list);
    p->without_credit.poll.fire = procedure_poll_credit;
    p->waiters.weights = p->running_timers.weights = region_quotas(n->regions);
    p->large_results =
        (struct account){ n->memory.requests.limit / 2, .parent = &n->memory.requests };
    p->habits.seed = p->timers.seed;
    /* On a small node Lua has up to half of all memory, so the large call and a console must fit into that too. */
    uint64_t of_small = n->config.memory_bytes / (n->config.memory_bytes < 384 << 20 ? 8 : 4);
    if (n->memory.procedures.limit > of_small)
        n->memory.procedures.limit = of_small;
    if (txn->limits->call.lua_bytes != 0)
        n->memory.procedures = (struct account){ .limit = txn->limits->call.lua_bytes };
    procedure_workers_init(&p->workers, n, txn->limits);
    uint64_t runners = txn->limits->call.runners * n->config.memory_bytes / (512 << 20);
    procedure_runners_init(&p->runners, &p->workers,
                           runners < RUNNERS_MAX ? (uint32_t)runners + (runners == 0) : RUNNERS_MAX,
                           txn->limits->call.reserving);
    procedure_queues_open(p);
    txn->run_timer = run_timer;
    txn->procedures = p;
    NODE_CALLS_ADD(&n->calls, methods, p);
    return p;
}

void node_procedures_on_events(struct node_procedures *p, procedure_events_fn *take, void *user)
{
    p->on_events = take;
    p->events_user = user;
}

void node_procedures_stop(struct node_procedures *p)
{
    if (p == NULL)
        return;
    p->stopped = true;
    procedure_workers_close(&p->workers);
    procedure_queues_stop(p);
    procedure_alone_stop(p);
    procedure_downloads_stop(p);
    procedure_poll_credit(&p->without_credit.poll);
    while (!list_empty(&p->paused))
        pause_ended(&container_of(p->paused.next, struct procedure_call, link)->wait.timer);
}

void node_procedures_free(struct node_procedures *p)
{
    if (p == NULL)
        return;
    assert(p->queues.count == 0 && p->timers.count == 0 && p->waiters.used == 0 &&
           p->lines.count == 0);
    procedure_runners_free(&p->runners);
    procedure_drop_unstored(p);
    map_free(&p->queues);
    map_free(&p->timers);
    map_free(&p->lines);
    pool_free(&p->waiters);
    pool_free(&p->running_timers);
    pool_free(&p->without_credit.calls);
    pool_free(&p->without_credit.timers);
    free(p);
}
