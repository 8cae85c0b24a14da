/* Runs three clients and two watchers of the transactional namespace (sim_txn/load.h).
 *
 * The clients work in bursts of a few rounds. A burst also begins shortly before faults, and with each backup. */
#include "side_int.h"

#include "sim_cluster/replicas.h"

enum { CLIENTS = SIDE_REQUESTS_MAX - 1, WATCHERS = 2 };

/* One of the two loads. Its `host` is set at its first step. */
struct hosted {
    struct side_load load;
    struct sim_txn_host host;
    struct sim_txn_clients *clients;
    struct sim_txn_watchers *watchers;
};

static void answered(struct side_load *load, size_t item, err_t rc, struct bytes response)
{
    struct hosted *h = container_of(load, struct hosted, load);
    if (h->clients != NULL)
        sim_txn_clients_answer(h->clients, item, rc, response);
    else
        sim_txn_watchers_answer(h->watchers, item, rc, response);
}

static void send(void *load, size_t item, uint16_t method, struct buf *body)
{
    side_send(load, side_random_node(load), method, body, item, answered);
}

static void trace(void *load, const char *line)
{
    sim_cluster_trace(((struct side_load *)load)->cluster, "side", "%s", line);
}

static struct hosted *hosted_of(struct side_load *load)
{
    struct hosted *h = container_of(load, struct hosted, load);
    if (h->host.send != NULL)
        return h;
    h->host =
        (struct sim_txn_host){ .tracker = &load->all->tracker,
                               .prng = &load->prng,
                               .ns = SIDE_NS_TXN,
                               .retention_s = load->all->retention_s,
                               .send = send,
                               .trace =
                                   sim_cluster_config(load->cluster)->trace != NULL ? trace : NULL,
                               .self = load,
                               .checked = &load->checked };
    if (load->kind == SIDE_TXN)
        h->clients = sim_txn_clients_new(&h->host, (unsigned)prng_below(&load->prng, 4));
    else
        h->watchers = sim_txn_watchers_new(&h->host);
    return h;
}

static void free_hosted(struct side_load *load)
{
    struct hosted *h = container_of(load, struct hosted, load);
    if (h->clients != NULL)
        sim_txn_clients_free(h->clients);
    sim_txn_watchers_free(h->watchers);
}

/* ---- Transactions -------------------------------------------------------------------------------------------- */

static void act(struct side_load *load)
{
    uint8_t room[5];
    if (prng_chance(&load->prng, 1, load->checked < 10 ? 2 : 100)) {
        unsigned key = (unsigned)prng_below(&load->prng, TRACKER_KEYS);
        (void)replicas_split_at(load->cluster, tracker_encoded_key(SIDE_NS_TXN, key, room));
    }
    for (unsigned client = 0; client < CLIENTS; client++)
        sim_txn_client_act(hosted_of(load)->clients, client);
}

static void burst(struct side_load *load, size_t item)
{
    (void)item;
    act(load);
}

static void finish(struct side_load *load)
{
    if (!side_insist(load, burst, 0))
        side_fail(load, "after all faults ended, no transaction commits");
}

const struct side_ops side_txn = { .size = sizeof(struct hosted),
                                   .pause_ns = 8 * SECOND,
                                   .act = act,
                                   .finish = finish,
                                   .free = free_hosted };

/* ---- Watches ------------------------------------------------------------------------------------------------- */

static void poll_one(struct side_load *load, size_t number)
{
    sim_txn_watcher_poll(hosted_of(load)->watchers, (unsigned)number);
}

static void poll_all(struct side_load *load)
{
    for (size_t number = 0; number < WATCHERS; number++)
        poll_one(load, number);
}

/* The first watcher must get past the last change of each key. */
static void catch_up(struct side_load *load)
{
    unsigned key, polls = 0;
    while ((key = sim_txn_watcher_lags_at(hosted_of(load)->watchers, 0)) < TRACKER_KEYS)
        if (++polls > 200 || !side_insist(load, poll_one, 0)) {
            side_fail(load, "after all faults ended, the mark of key %u stays behind", key);
            return;
        }
}

const struct side_ops side_watch = { .size = sizeof(struct hosted),
                                     .pause_ns = 2 * SECOND,
                                     .act = poll_all,
                                     .finish = catch_up,
                                     .free = free_hosted };
