#include "process/empty.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/digest.h"
#include "base/duration.h"
#include "base/must.h"
#include "cluster/stores_file.h"
#include "config/founding.h"
#include "decode/message.h"
#include "disk/init.h"
#include "net/ask.h"
#include "net/rpc.h"
#include "proto/pdpb.h"
#include "tls/own_certificate.h"

#define ASK_NS   (10 * SECOND) /* with the time to resolve a name */
#define PAUSE_NS (SECOND / 2)  /* between two rounds */
#define LOG_NS   (10 * SECOND)
/* Before founding: longer than a store pauses between two attempts to connect (net/peers.h). */
#define LISTEN_NS (4 * SECOND)

struct node_empty {
    struct env *env;
    struct logger *log;
    const struct config *config;
    void (*decided)(void *user, bool founds);
    void *user;
    struct net_server *server;
    struct env_timer timer;
    struct net_ask ask;
    struct buf request;
    char address[CONFIG_ADDRESS_MAX]; /* that is being asked */
    char founder[CONFIG_ADDRESS_MAX];
    unsigned next;  /* in cluster.join */
    bool all_empty; /* so far in this round */
    bool logs;      /* this round */
    uint64_t next_log_at;
    uint64_t round_at, listened_at; /* the round has begun; LISTEN_NS are over */
    uint64_t caller;                /* a store that has connected; 0: none */
    uint64_t empty_as;              /* of its hello responses; 0 after a store has connected */
};

/* Returns the `empty_as` of the node with this name, if it has the same list as this one. */
static uint64_t hash_of(const struct node_empty *n, const char *name)
{
    char address[CONFIG_ADDRESS_MAX];
    struct buf text = { 0 };
    must_printf(&text, "%s", name);
    for (unsigned i = 0; config_founding_address(n->config, i, address); i++)
        must_printf(&text, " %s", address);
    struct digest d = digest_of(buf_bytes(&text));
    buf_free(&text);
    return load_u64(d.bytes);
}

static err_t refuse(void *user, const struct env_peer *peer, uint64_t store, struct err *e)
{
    struct node_empty *n = user;
    (void)peer;
    n->caller = store != 0 ? store : n->caller;
    n->empty_as = n->caller != 0 ? 0 : n->empty_as;
    if (n->caller != 0)
        return err_set(e, ERR_UNAVAILABLE,
                       "store %llu of an existing cluster has called that empty node",
                       (unsigned long long)n->caller);
    /* A founder of release 0.7 looks for these words. */
    return err_set(e, ERR_UNAVAILABLE, "this node is empty (%016llx), and waits for its cluster",
                   (unsigned long long)n->empty_as);
}

static void answered(struct net_ask *ask, err_t rc, struct bytes body)
{
    struct node_empty *n = container_of(ask, struct node_empty, ask);
    (void)body;
    if (rc == ERR_OK) {
        n->decided(n->user, /* founds */ false);
        return;
    }
    bool is_empty = ask->empty_as != 0 && ask->empty_as == hash_of(n, n->address);
    bool differs = ask->empty_as != 0 && !is_empty;
    n->all_empty = n->all_empty && is_empty;
    if (n->logs)
        logger_info(n->log, "this node is empty, and waits for its cluster",
                    logger_text("founder", n->founder),
                    logger_per_value(logger_text("asked", n->address)),
                    logger_text("answer", is_empty  ? "it is empty too"
                                          : differs ? "it is empty, but its advertise_address or "
                                                      "its cluster.join differs"
                                                    : ask->error.msg));
    env_timer_start(n->env, &n->timer, 0);
}

static void ask_next(struct env_timer *timer)
{
    struct node_empty *n = container_of(timer, struct node_empty, timer);
    const char *self = config_founding_name(n->config);
    if (n->next == 0) {
        n->all_empty = true;
        n->round_at = env_now(n->env);
        n->logs = env_now(n->env) >= n->next_log_at;
        n->next_log_at = n->logs ? env_now(n->env) + LOG_NS : n->next_log_at;
    }
    while (config_founding_address(n->config, n->next++, n->address)) {
        if (strcmp(n->address, self) == 0)
            continue;
        n->ask = (struct net_ask){ .address = n->address,
                                   .method = NET_JOIN,
                                   .body = buf_bytes(&n->request),
                                   .timeout_ns = ASK_NS,
                                   .done = answered };
        net_ask(n->env, &n->ask);
        return;
    }
    n->next = 0;
    if (n->logs && n->caller != 0)
        logger_warn(n->log,
                    "a store of an existing cluster has called this empty node: "
                    "add it to cluster.join, or stop it for good and restart the empty nodes",
                    logger_u64("store", n->caller));
    if (n->all_empty && n->caller == 0 && n->round_at >= n->listened_at &&
        strcmp(n->founder, self) == 0)
        n->decided(n->user, /* founds */ true);
    else
        env_timer_start(n->env, &n->timer, PAUSE_NS);
}

err_t node_empty_open(struct env *env, struct logger *log, const struct config *config,
                      void (*decided)(void *user, bool founds), void *user, struct node_empty **ret,
                      struct err *e)
{
    struct node_empty *n = must_calloc(1, sizeof *n);
    *n = (struct node_empty){ env, log, config, decided, user, .timer.fire = ask_next };
    n->listened_at = env_now(env) + LISTEN_NS;
    n->empty_as = hash_of(n, config_founding_name(config));
    (void)config_founding_address(config, 0, n->founder);
    /* With a store id, the request asks only for the list of stores. */
    PB_ENCODE(&n->request, PB(JoinRequest, .store_id = 1));
    const struct net_limits limits = { .frame_max = 1 << 16,
                                       .connections_max = 256,
                                       .inflight_max = 1,
                                       .inflight_bytes_max = 1 << 20,
                                       .backlog_max = 1 << 16,
                                       .hello_ms = config->limits.hello_ms,
                                       .idle_ms = config->limits.idle_ms,
                                       .slow_ms = config->limits.hello_ms };
    const struct net_server_config server = { .address = config->address,
                                              .limits = limits,
                                              .identity = "flotilla/" FLOTILLA_VERSION,
                                              .check_peer = refuse,
                                              .check_peer_user = n,
                                              .empty_as = &n->empty_as };
    /* without a log: it would warn of each refusal */
    err_t rc = net_server_open(env, /* log */ NULL, &server, &n->server, e);
    if (rc != ERR_OK) {
        node_empty_close(n);
        return rc;
    }
    env_timer_start(env, &n->timer, 0);
    *ret = n;
    return ERR_OK;
}

void node_empty_close(struct node_empty *n)
{
    net_server_close(n->server);
    buf_free(&n->request);
    free(n);
}

/* ---- The data directory -------------------------------------------------------------------- */

static bool has(struct env *env, const char *data_dir, const char *name)
{
    char path[CONFIG_PATH_MAX + 16];
    bool is_dir;
    uint64_t size;
    snprintf(path, sizeof path, "%s/%s", data_dir, name);
    return env_stat(env, path, &is_dir, &size, NULL) == ERR_OK;
}

err_t node_empty_check_directory(struct env *env, const char *dir, struct err *e)
{
    if (has(env, dir, "INIT") || !(has(env, dir, "WATERMARK") || has(env, dir, "db/CURRENT")))
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "\"%s\" has parts of a store, but no IDENT: mount all its volumes, or move "
                   "everything away to let the node join as a new store",
                   dir);
}

err_t node_empty_check_store(struct env *env, const struct config *config, struct err *e)
{
    struct stores_file file;
    struct pd_metadata known = { 0 };
    struct err ignored = { 0 }; /* the store reports a damaged file */
    unsigned stores = 0;
    if (!config_founding_is_alone(config))
        return ERR_OK;
    stores_file_init(&file, env, /* log */ NULL, /* lane */ NULL, config->data_dir);
    if (pd_metadata_open(&known, env, &ignored) == ERR_OK)
        (void)!stores_file_load(&file, &known, &ignored);
    for (size_t i = 0; i < known.store_count; i++)
        stores += known.stores[i].desired_state != PD_STORE_REMOVED && !known.stores[i].gateway;
    pd_metadata_close(&known);
    return stores > 1 ? config_founding_allows_others(config, e) : ERR_OK;
}

err_t node_empty_copy_authority(struct env *env, const struct config *c, struct err *e)
{
    struct tls_directory from, to;
    struct tls_pair authority = { 0 };
    if (c->init.ca_dir[0] == '\0' || c->member.joins || has(env, c->data_dir, "IDENT"))
        return ERR_OK;
    snprintf(from.authority, sizeof from.authority, "%s/ca.crt", c->init.ca_dir);
    snprintf(from.authority_key, sizeof from.authority_key, "%s/ca.key", c->init.ca_dir);
    tls_directory_paths(c->data_dir, &to);
    err_t rc = tls_directory_authority(env, &from, &authority, e);
    if (rc != ERR_OK)
        return err_wrap(e, rc,
                        "init.ca_dir needs ca.crt and ca.key from flotilla cert authority, "
                        "readable for the node's user");
    rc = node_init_make_directories(env, c->data_dir, e);
    if (rc == ERR_OK)
        rc = tls_directory_save(env, &to, buf_bytes(&authority.certificate),
                                buf_bytes(&authority.key), /* node */ BYTES(""), e);
    tls_pair_free(&authority);
    return rc;
}
