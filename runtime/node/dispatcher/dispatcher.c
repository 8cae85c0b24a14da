#include "dispatcher.h"

#include <assert.h>
#include <stdlib.h>

#include "base/duration.h"
#include "base/must.h"
#include "cluster/other_stores.h"
#include "cluster/pd_client.h"
#include "decode/message.h"
#include "node_int.h"
#include "proto/pdpb.h"
#include "pd/version.h"
#include "sending/send.h"
#include "storage/store.h"

#define TIMEOUT_NS (5000 * MS) /* for a response of another store */
/* The longest time for which a command waits for a start, or for its change of a region; the argument `wait_ms` may
 * lower it. It is shorter than TIMEOUT_NS, so that a store that has forwarded the command still gets the result. */
#define WAIT_NS  (4000 * MS)
#define POLL_NS  (20 * MS)  /* interval of the checks whether a change is done */
#define RETRY_NS (100 * MS) /* pause before another attempt */

struct node_dispatcher {
    struct list
        waiting_steps; /* commands that wait for their change of a region, or to run again */
    bool stopped;
};

struct node_dispatcher *node_dispatcher_new(void)
{
    struct node_dispatcher *d = must_calloc(1, sizeof *d);
    list_init(&d->waiting_steps);
    return d;
}

void node_cluster_end(struct node_cluster_request *request, err_t rc)
{
    request->rc = rc;
    if (rc != ERR_OK) {
        value_free(request->result);
        request->result = NULL;
    }
    request->done(request);
}

/* ---- Changes of a region -------------------------------------------------------------------- */

/* A split, merge or leader transfer takes up to two heartbeats of the region's leader: one fetches the operator, the
 * next one reports the result. A command first waits until no other change of the region runs. Then it starts its own
 * change, and waits for the result. */

/* Finds the proposal of a command by the id of its decision. NULL: the PD no longer has the decision. */
static const struct pd_proposal_record *proposal_of(const struct pd *pd, uint64_t decision)
{
    const struct pd_decision *d;
    for (unsigned back = 0; (d = pd_decision(pd, back)) != NULL; back++)
        if (d->id == decision)
            return &d->proposals[0];
    return NULL;
}

/* After a split, adds the id of the new region to the command's result. Returns false while the new region has no
 * leader: the sender of the command could not use it yet. */
static bool put_new_region_id(struct node *n, const struct pd_proposal_record *proposal,
                              struct value *ret)
{
    struct pd_region_view left, right;
    if (proposal->kind != PD_SPLIT)
        return true;
    if (!pd_find_region(n->pd, proposal->region_id, &left) || left.end_unbounded ||
        !pd_find_region_by_key(n->pd, left.end_key, &right) || right.leader_store == 0)
        return false;
    value_put_u64(value_set(ret, "new_region"), right.id);
    return true;
}

static void end_step(struct node_cluster_request *request, err_t rc)
{
    env_timer_stop(request->node->env, &request->timer);
    list_remove(&request->link);
    buf_free(&request->cut);
    node_cluster_end(request, rc);
}

static void step_succeeded(struct node_cluster_request *request)
{
    value_put_text(value_set(request->result, "outcome"), "done");
    end_step(request, ERR_OK);
}

static err_t set_undetermined(struct node_cluster_request *request)
{
    return err_set(&request->error, ERR_UNDETERMINED,
                   "another store has become the PD leader: check whether it was done");
}

/* A PD leader that is deposed during a split, merge or leader transfer does not learn the result. So the next PD leader
 * is asked for the state to which that leads: a region begins at a key, none does, or a store leads. It finds that
 * reached, or brings it about. */
struct repeat {
    struct node_cluster_request again, *first;
    struct value *arguments;
};

static void repeat_ended(struct node_cluster_request *again)
{
    struct repeat *r = container_of(again, struct repeat, again);
    value_free(r->first->result);
    r->first->result = again->result;
    /* an error of the repeat says nothing of the first attempt */
    end_step(r->first, again->rc == ERR_OK ? ERR_OK : set_undetermined(r->first));
    value_free(r->arguments);
    free(r);
}

static void repeat_step(struct node_cluster_request *request)
{
    struct repeat *r = must_calloc(1, sizeof *r);
    r->again.done = repeat_ended;
    r->first = request;
    r->arguments = value_new(VALUE_NIL);
    value_put_copy(r->arguments, request->arguments);
    value_set_bool(r->arguments, "is_repeat", true);
    /* The first arguments might mean another boundary by now: a second cut inside a bucket, or the next neighbour. */
    value_put_bytes(value_set(r->arguments, "cut"), buf_bytes(&request->cut));
    list_remove(&request->link);
    node_cluster_run(request->node, request->command->name, r->arguments, &r->again);
}

/* Called when this store has lost the PD leadership. For a transfer of the leadership of region 1 that is the intended
 * effect: it succeeds when its target leads, and waits while region 1 has no leader. */
static void handle_lost_pd_leadership(struct node_cluster_request *request,
                                      const struct pd_proposal_record *proposal)
{
    struct node *n = request->node;
    struct region_info info = { 0 };
    /* decision 0: the change was not started, so the new PD leader can run the command */
    if (request->decision == 0) {
        request->leader = node_pd_client_leader(n->pd_client);
        end_step(request,
                 err_set(&request->error, ERR_NOT_LEADER, "another store is the PD leader"));
        return;
    }
    bool transfers_pd_leadership = proposal != NULL && proposal->kind == PD_TRANSFER_LEADER &&
                                   proposal->region_id == REGION_SYSTEM;
    if (transfers_pd_leadership && region_info(n->regions, REGION_SYSTEM, &info) == ERR_OK &&
        info.leader_store == proposal->to_store)
        step_succeeded(request);
    else if (transfers_pd_leadership && info.leader_store == 0 && env_now(n->env) < request->until)
        env_timer_start(n->env, &request->timer, POLL_NS);
    else if (proposal != NULL && !transfers_pd_leadership)
        repeat_step(request);
    else
        end_step(request, set_undetermined(request));
}

/* Returns true if an earlier attempt of a leader transfer, which seemed to fail, has succeeded: the new store leads the
 * region now. */
static bool took_effect_late(struct node_cluster_request *request)
{
    struct pd_region_view r;
    return (request->transfer_has_failed ||
            value_get_bool(request->arguments, "is_repeat", false)) &&
           pd_find_region(request->node->pd, value_get_u64(request->arguments, "id", 0), &r) &&
           r.leader_store == value_get_u64(request->arguments, "store", UINT64_MAX);
}

/* Starts the command's split, merge or leader transfer. Returns false if it was not started: then the command has
 * ended, or a timer tries again. It is tried again while another change of the region runs, and while the region's
 * leader is not known (a new PD leader learns the leaders from the first heartbeats). */
static bool begin_step(struct node_cluster_request *request)
{
    struct node *n = request->node;
    bool durable;
    value_put_nil(request->result);
    request->error = (struct err){ 0 };
    err_t rc =
        request->command->answer(n, request->arguments, request->result, &durable, &request->error);
    bool has_begun = rc == ERR_OK && value_get(request->result, "outcome") == NULL;
    if (has_begun) {
        const struct pd_decision *own = pd_decision(n->pd, 0); /* the newest one */
        request->decision = own->id;
        buf_clear(&request->cut);
        must_append(&request->cut, pd_find_cut(n->pd, own->proposals[0].region_id));
    } else if (took_effect_late(request)) {
        value_put_map(request->result);
        value_set_u64(request->result, "region", value_get_u64(request->arguments, "id", 0));
        value_set_bool(request->result, "accepted", true);
        step_succeeded(request);
    } else if ((rc == ERR_SERVER_IS_BUSY || rc == ERR_UNAVAILABLE) &&
               env_now(n->env) < request->until)
        env_timer_start(n->env, &request->timer, RETRY_NS);
    else
        end_step(request, rc);
    return has_begun;
}

/* Drives a command of NODE_RUNS_ON_PD_UNTIL_DONE: starts its change of a region, unless it was started before, and ends
 * the command when the change is done. Until then `timer` calls this function again. */
static void poll_step(struct env_timer *timer)
{
    struct node_cluster_request *request = container_of(timer, struct node_cluster_request, timer);
    struct node *n = request->node;
    const struct pd_proposal_record *proposal = proposal_of(n->pd, request->decision);
    if (!pd_is_leader(n->pd) || (proposal != NULL && proposal->abandoned)) {
        handle_lost_pd_leadership(request, proposal);
        return;
    }
    if (request->decision == 0 && !begin_step(request))
        return;
    proposal = proposal_of(n->pd, request->decision);
    /* `result` is set when the change has ended. `done` then tells whether it has succeeded. */
    bool has_result = proposal != NULL && proposal->result[0] != '\0';
    if (has_result && !proposal->done && env_now(n->env) < request->until) {
        /* Usually a change fails because the region or its leader had just changed. So the command tries again until
         * its time is over. */
        request->decision = 0;
        request->transfer_has_failed = proposal->kind == PD_TRANSFER_LEADER;
        env_timer_start(n->env, &request->timer, RETRY_NS);
    } else if (has_result && !proposal->done) {
        end_step(request, err_set(&request->error, ERR_FAILED_PRECONDITION,
                                  "the change was accepted, and has failed: %s", proposal->result));
    } else if (has_result && put_new_region_id(n, proposal, request->result)) {
        step_succeeded(request);
    } else if (proposal == NULL || env_now(n->env) >= request->until) {
        /* the PD no longer has the decision, or the time to wait is over */
        value_put_text(value_set(request->result, "outcome"),
                       "not done yet, but still running: see policy decisions");
        end_step(request, ERR_OK);
    } else {
        env_timer_start(n->env, &request->timer, POLL_NS);
    }
}

static void start_step(struct node_cluster_request *request)
{
    request->timer.fire = poll_step;
    list_push_back(&request->node->dispatcher->waiting_steps, &request->link);
    poll_step(&request->timer);
}

/* ---- Running a command on this store ------------------------------------------------------ */

/* Ends a command when its change is durable, or when this store has ceased to be the PD leader. */
static void durable_wait_done(struct pd_wait *w)
{
    struct node_cluster_request *request = container_of(w, struct node_cluster_request, wait);
    if (w->rc != ERR_OK)
        err_set(&request->error, ERR_UNDETERMINED,
                "the PD leader has changed before this was durable: check whether it was done");
    node_cluster_end(request, w->rc == ERR_OK ? ERR_OK : ERR_UNDETERMINED);
}

/* Ends a command that has run: at once, or when its change is durable. */
static void end_when_durable(struct node *n, struct node_cluster_request *request, err_t rc,
                             bool durable)
{
    if (rc != ERR_OK || !durable) {
        node_cluster_end(request, rc);
        return;
    }
    request->wait.done = durable_wait_done;
    pd_wait(n->pd, &request->wait);
}

static void attempt(struct env_timer *timer)
{
    struct node_cluster_request *request = container_of(timer, struct node_cluster_request, timer);
    const struct node_command *c = request->command;
    struct node *n = request->node;
    bool durable = false;
    list_remove(&request->link);
    request->error = (struct err){ 0 };
    request->leader = 0;
    request->result = c != NULL && c->place == NODE_RUNS_ON_LEADER ? NULL : value_new(VALUE_NIL);
    if (c == NULL || c->place == NODE_RUNS_HERE) {
        node_cluster_end(request, err_set(&request->error, ERR_UNIMPLEMENTED,
                                          "there is no command of that name"));
    } else if (c->place != NODE_RUNS_ON_LEADER && !pd_is_leader(n->pd)) {
        request->leader = node_pd_client_leader(n->pd_client);
        node_cluster_end(
            request, err_set(&request->error, ERR_NOT_LEADER, "another store is the PD leader"));
    } else if (c->place == NODE_RUNS_ON_PD_UNTIL_DONE) {
        start_step(request);
    } else if (c->start != NULL) {
        c->start(n, request->arguments, request);
    } else {
        err_t rc = c->answer(n, request->arguments, request->result, &durable, &request->error);
        end_when_durable(n, request, rc, durable);
    }
}

/* Returns true unless this store is a PD leader that has got over the start of its node and of its cluster. The refusal
 * of such a leader is a result, for example that too many replicas are moving. */
static bool may_be_starting(struct node *n)
{
    return !pd_is_leader(n->pd) || env_now(n->env) - n->opened < WAIT_NS ||
           pd_check_version(n->pd, STORAGE_VERSION, &(struct err){ 0 }) == ERR_SERVER_IS_BUSY;
}

bool node_cluster_repeat(struct node_cluster_request *request, uint64_t pause_ns)
{
    struct node *n = request->node; /* NULL: node_command_without_node() */
    if (n == NULL || env_now(n->env) >= request->until || n->dispatcher->stopped)
        return false;
    value_free(request->result);
    request->result = NULL;
    request->timer.fire = attempt;
    list_push_back(&n->dispatcher->waiting_steps, &request->link);
    env_timer_start(n->env, &request->timer, pause_ns);
    return true;
}

/* All commands wait out a start in the same way: ERR_SERVER_IS_BUSY means that nothing was done, so they run again. */
static void attempt_ended(struct node_cluster_request *request)
{
    if (request->rc == ERR_SERVER_IS_BUSY && !request->node->dispatcher->stopped &&
        (request->command->place == NODE_RUNS_ON_PD_UNTIL_FREE || may_be_starting(request->node)) &&
        node_cluster_repeat(request, leader_call_pause_ns(request->attempts++, RETRY_NS)))
        return;
    request->done = request->done_of_caller;
    request->done(request);
}

void node_cluster_run_here(struct node *n, struct bytes name, const struct value *arguments,
                           struct node_cluster_request *request)
{
    double wait_ns = value_get_number(arguments, "wait_ms", -1) * MS;
    *request = (struct node_cluster_request){
        .done = attempt_ended,
        .done_of_caller = request->done,
        .command = node_command_find(n->commands, name),
        .node = n,
        .arguments = arguments,
        .until =
            env_now(n->env) + (wait_ns >= 0 && wait_ns < WAIT_NS ? (uint64_t)wait_ns : WAIT_NS),
    };
    request->trace =
        net_trace_parse(value_get_bytes(arguments, "trace", BYTES("")), request->trace_room);
    list_init(&request->link);
    attempt(&request->timer);
}

/* ---- Forwarding a command ----------------------------------------------------------------- */

/* A command that this store forwards if it cannot run the command itself. */
struct forwarded_request {
    struct node_send send;
    struct node_cluster_request *request;
    struct node_cluster_request here; /* the attempt to run it on this store */
    const struct node_command *command;
    struct value arguments;
    /* A node that seems to be cut off leaves the command to another one. But if it was in touch when the command
     * began, the PD leader may have stalled, and the election of the next one gets this time. */
    uint64_t patient_until;
};

/* ERR_NOT_LEADER names the store to which the sender then goes. */
static void ran_here(struct node_cluster_request *here)
{
    struct forwarded_request *p = container_of(here, struct forwarded_request, here);
    const struct net_status status = { here->rc, .message = BYTES(here->error.msg),
                                       .leader_store = here->leader };
    p->request->result = here->result;
    p->send.request.trace = here->trace;
    node_send_take(&p->send, &status, BYTES(""));
}

static void run_here(struct node_send *s)
{
    struct forwarded_request *p = container_of(s, struct forwarded_request, send);
    p->here.done = ran_here;
    node_cluster_run_here(s->node, BYTES(p->command->name), &p->arguments, &p->here);
}

/* A region without a leader soon gets one, also region 1 after a start. Any other refusal is the command's result. */
static bool may_repeat(struct node_send *s, const struct net_status *status)
{
    struct forwarded_request *p = container_of(s, struct forwarded_request, send);
    if (s->node->dispatcher->stopped || (status->code != ERR_NOT_LEADER && !s->is_unanswered))
        return false;
    return s->hops > 0 || env_now(s->node->env) < p->patient_until ||
           !node_stores_may_be_cut_off(s->node);
}

/* Decodes the result in the response of another store. */
static err_t read_result(struct bytes in, struct value **ret, struct err *e)
{
    struct arena arena = { 0 };
    const PbDriverAskResponse *m = PB_DECODE(DriverAskResponse, in, &arena, e);
    err_t rc = m != NULL ? value_unpack(from_pb(m->result), ret, e) : e->code;
    arena_free(&arena);
    return rc;
}

static void end_forwarded(struct node_send *s, const struct net_status *status, struct bytes body)
{
    struct forwarded_request *p = container_of(s, struct forwarded_request, send);
    struct node_cluster_request *request = p->request;
    struct err *e = &request->error;
    unsigned long long to = s->store;
    bool is_for_region = p->command->place == NODE_RUNS_ON_LEADER,
         may_run_again = p->command->repeat == NODE_MAY_RUN_AGAIN,
         is_stopped = s->is_unanswered && s->is_abandoned;
    err_t rc = status->code;
    bool has_own_words = rc == ERR_OK || (rc == ERR_UNDETERMINED && !s->is_unanswered);
    if (!has_own_words && s->effect == NET_EFFECT_UNKNOWN && may_run_again &&
        node_command_may_change(p->command, &p->arguments))
        rc =
            err_set(e, ERR_UNDETERMINED,
                    "a store has not answered, and may still do it: the command is safe to repeat");
    else if (is_stopped && rc == ERR_UNDETERMINED && !may_run_again)
        err_set(e, rc,
                "the node is stopping, and store %llu may still do it: check before you try again",
                to);
    else if (is_stopped)
        rc = err_set(e, ERR_UNAVAILABLE, "the node is stopping");
    else if (rc == ERR_NOT_LEADER || (s->is_unanswered && is_for_region && may_run_again))
        rc = err_set(e, ERR_UNAVAILABLE, "the %s is not known: try again soon",
                     is_for_region ? "leader of the region" : "PD leader");
    else if (s->is_unanswered)
        rc = err_set(e, rc == ERR_UNDETERMINED && may_run_again ? ERR_UNAVAILABLE : rc,
                     "store %llu, which runs this command, has not answered", to);
    else if (rc == ERR_UNIMPLEMENTED && body.len > 0)
        err_set(e, rc,
                "store %llu, which runs this command, is of an earlier version: upgrade it first",
                to);
    else if (rc != ERR_OK)
        err_set(e, rc, "%.*s", (int)status->message.len, (const char *)status->message.data);
    else if (body.len > 0)
        rc = read_result(body, &request->result, e);
    value_put_nil(&p->arguments);
    buf_free(&s->body);
    free(p);
    node_cluster_end(request, rc);
}

void node_cluster_run(struct node *n, const char *name, const struct value *arguments,
                      struct node_cluster_request *request)
{
    static const struct node_send_ops ops = { .run_here = run_here,
                                              .may_repeat = may_repeat,
                                              .done = end_forwarded };
    uint64_t now = env_now(n->env);
    struct buf packed = { 0 };
    const struct node_command *c = node_command_find(n->commands, BYTES(name));
    assert(c != NULL && c->place != NODE_RUNS_HERE);
    request->error = (struct err){ 0 };
    request->result = NULL;
    struct forwarded_request *p = must_calloc(1, sizeof *p);
    p->request = request;
    p->command = c;
    p->patient_until = node_stores_may_be_cut_off(n) ? 0 : now + WAIT_NS;
    p->send = (struct node_send){ &ops,
                                  { NET_DRIVER_ASK, .deadline = now + TIMEOUT_NS },
                                  .until = now + TIMEOUT_NS };
    p->send.once.kind = c->repeat == NODE_MAY_RUN_AGAIN ? NET_ONCE_AT_LEAST : NET_ONCE_AT_MOST;
    if (arguments != NULL)
        value_put_copy(&p->arguments, arguments);
    must(value_pack(&p->arguments, &packed));
    PB_ENCODE(&p->send.body,
              PB(DriverAskRequest, .name = PB_TEXT(name), .arguments = to_pb(buf_bytes(&packed))));
    buf_free(&packed);
    node_send_start(n, &p->send);
}

void node_cluster_stop(struct node *n)
{
    n->dispatcher->stopped = true;
    while (!list_empty(&n->dispatcher->waiting_steps)) {
        struct node_cluster_request *request =
            container_of(n->dispatcher->waiting_steps.next, struct node_cluster_request, link);
        end_step(request,
                 request->decision == 0
                     ? err_set(&request->error, ERR_UNAVAILABLE, "the node is stopping")
                     : err_set(&request->error, ERR_UNDETERMINED,
                               "the node is stopping, and the command may still be done: check "
                               "before you try again"));
    }
}
