#include "sim_cluster/caller.h"

#include "base/container.h"
#include "base/duration.h"
#include "net/status.h"

#define WAIT_NS   (5 * SECOND) /* of one request */
#define ANSWER_NS (2 * SECOND) /* for which a response may be later than that */

static void answered(struct net_ask *ask, err_t rc, struct bytes response)
{
    struct sim_caller *c = container_of(ask, struct sim_caller, ask);
    struct sim_call *call = &c->call;
    buf_free(&c->body);
    rc = rc == ERR_OK ? net_status_of(response).code : ERR_UNDETERMINED;
    enum net_once_next next = sim_call_take(call, rc, response);
    if (next == NET_ONCE_END || next == NET_ONCE_UNKNOWN || env_now(c->env) >= c->deadline) {
        call->rc = net_once_is_in_doubt(&call->once) ? ERR_UNDETERMINED : call->rc;
        c->done(c);
        return;
    }
    if (next == NET_ONCE_AGAIN)
        c->node = (c->node + 1) % sim_cluster_config(c->cluster)->nodes;
    env_timer_start(c->env, &c->pause, call->backoff_ms * MS);
}

static void send(struct env_timer *timer)
{
    struct sim_caller *c = container_of(timer, struct sim_caller, pause);
    uint64_t now = env_now(c->env), wait_ns = c->deadline > now ? c->deadline - now : 0;
    wait_ns = wait_ns < WAIT_NS ? wait_ns : WAIT_NS;
    c->call.wait_ms = (uint32_t)((wait_ns + MS - 1) / MS);
    unsigned nodes = sim_cluster_config(c->cluster)->nodes;
    for (unsigned i = 0; i < nodes && !sim_cluster_is_up(c->cluster, c->node); i++)
        c->node = (c->node + 1) % nodes; /* most machines of a spec are never started */
    sim_call_encode(&c->call, &c->body);
    c->ask = (struct net_ask){ .address = sim_cluster_address(c->cluster, c->node),
                               .method = NET_CALL,
                               .body = buf_bytes(&c->body),
                               .timeout_ns = wait_ns + ANSWER_NS,
                               .done = answered };
    net_ask(c->env, &c->ask);
}

void sim_caller_start(struct sim_cluster *c, unsigned client, struct sim_caller *caller)
{
    caller->cluster = c;
    caller->env = sim_cluster_client_env(c, client);
    if (caller->session.id == 0)
        caller->session.id = env_random_u64(caller->env) | 1;
    caller->call.session = &caller->session;
    caller->call.once.home = caller->call.home.len > 0 ? NET_ONCE_GUESSED : NET_ONCE_NO_HOME;
    caller->deadline = env_now(caller->env) + caller->timeout_ns;
    caller->pause.fire = send;
    send(&caller->pause);
}

void sim_caller_cancel(struct sim_caller *caller)
{
    if (caller->body.len > 0)
        net_ask_cancel(&caller->ask);
    env_timer_stop(caller->env, &caller->pause);
    buf_free(&caller->body);
}
