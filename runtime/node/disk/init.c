/* Creates a node's data directory: for a single node, for one of the first stores of a cluster, or for a store that
 * joins a running cluster.
 *
 *   config.cluster.stores    each of these stores starts with a replica of region 1
 *   config.cluster.join      the cluster assigns the store id; the store starts without a region */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "access/hosts.h"
#include "base/array.h"
#include "base/must.h"
#include "cluster/join.h"
#include "disk/init.h"
#include "node_int.h"
#include "pd/version.h"
#include "region/meta.h"
#include "tls/own_certificate.h"

enum { GATEWAY_SEGMENT = 1 << 20 }; /* bytes of a log segment of a gateway */

struct storage_config node_storage_config(const struct node_options *o)
{
    struct config_memory memory = config_divide_memory(o->config);
    /* A gateway needs only a small log: it holds no entries, only an upper bound of the gateway's HLC stamps. */
    bool gateway = config_is_gateway(o->config);
    uint64_t chosen = o->config->storage.memtable_bytes;
    return (struct storage_config){
        .path = o->config->data_dir,
        .engine = o->engine,
        .engine_config = { .block_cache_bytes = o->block_cache_bytes != 0 ? o->block_cache_bytes
                                                                          : memory.block_cache,
                           .memtable_bytes =
                               o->memtable_bytes != 0 ? o->memtable_bytes : memory.memtables,
                           .file_bytes = chosen < ENGINE_MEMTABLE_BYTES ? chosen : 0,
                           .background_jobs = o->config->storage.background_jobs,
                           .open_files_max =
                               config_divide_descriptors(o->config, o->descriptors).engine },
        .segment_bytes = gateway ? GATEWAY_SEGMENT : o->config->storage.segment_bytes,
        .spare_segments = gateway ? 1 : o->config->storage.spare_segments,
        .sessions_max = o->sessions_max,
        .step_value_bytes = o->step_value_bytes,
        .limits = { .stretch_rows = o->stretch_rows,
                    .stretch_bytes = o->stretch_bytes,
                    .sessions_in_memory = o->sessions_in_memory },
        .applies_change = o->applies_change,
        .user = o->user,
        .has_other_replicas = region_meta_has_other_replicas,
        .migrates = o->migrates,
        .accept_panic = o->config->accept_panic,
        .log = o->log,
    };
}

/* Sets `stores` to the ids of the stores that get a replica of region 1, in ascending order. Returns their number. */
static unsigned first_stores(const struct config *c, uint64_t stores[RAFT_MAX_PEERS])
{
    unsigned n = 0;
    for (; n < c->cluster.count; n++)
        stores[n] = c->cluster.stores[n].id;
    if (n == 0) /* a single node */
        stores[n++] = c->init.store_id;
    qsort(stores, n, sizeof *stores, array_compare_u64);
    return n;
}

err_t node_init(const struct node_options *o, struct err *e)
{
    err_t rc = config_check(o->config, e);
    if (rc == ERR_OK && o->config->cluster.join[0] != 0)
        rc = err_set(e, ERR_INVALID_ARGUMENT,
                     "cluster.join is set: this node must first get its store id from the cluster");
    if (rc != ERR_OK)
        return rc;
    struct storage_ident ident = { .store_id = o->config->init.store_id,
                                   .incarnation = env_random_u64(o->env),
                                   .min_version = o->min_version };
    const char *hex = o->config->init.cluster_id;
    if (hex[0] == 0)
        env_random(o->env, ident.cluster_id, sizeof ident.cluster_id);
    for (unsigned i = 0; hex[0] != 0 && i < sizeof ident.cluster_id; i++) {
        unsigned byte = 0;
        (void)sscanf(hex + 2 * i, "%2x", &byte); /* config_check() has accepted 32 hex digits */
        ident.cluster_id[i] = (uint8_t)byte;
    }
    uint64_t stores[RAFT_MAX_PEERS];
    unsigned count = first_stores(o->config, stores);
    struct region_meta meta;
    struct buf bytes = { 0 };
    region_meta_first(&meta, stores, count);
    rc = region_meta_encode(&meta, &bytes);
    region_meta_free(&meta);
    struct storage_config c = node_storage_config(o);
    struct storage_first first = { .region = REGION_SYSTEM, .meta = buf_bytes(&bytes) };
    if (rc == ERR_OK)
        rc = storage_init(o->env, &c, &ident, &first, e);
    else
        err_set(e, rc, "no memory for the first region");
    buf_free(&bytes);
    return rc;
}

/* ---- Joining a running cluster ------------------------------------------------------------- */

/* Saves the certificate of this node, its key, and the authority. */
static err_t save_certificates(const struct node_join_init *j, struct err *e)
{
    struct tls_directory directory;
    struct buf node = { 0 };
    tls_directory_paths(j->options.config->data_dir, &directory);
    err_t rc = buf_append(&node, buf_bytes(&j->join->certificate));
    if (rc == ERR_OK)
        rc = buf_append(&node, buf_bytes(&j->join->request.key));
    if (rc == ERR_OK)
        rc = tls_directory_save(j->options.env, &directory,
                                buf_bytes(&j->join->authority.certificate),
                                buf_bytes(&j->join->authority.key), buf_bytes(&node), e);
    buf_free(&node);
    return rc;
}

err_t node_init_check(struct env *env, const char *data_dir, struct err *e)
{
    char path[CONFIG_PATH_MAX + 16];
    bool is_dir;
    uint64_t size;
    snprintf(path, sizeof path, "%s/IDENT", data_dir);
    err_t rc = env_stat(env, path, &is_dir, &size, NULL);
    return rc != ERR_OK ? ERR_OK
                        : err_set(e, ERR_ALREADY_EXISTS,
                                  "there is a store already in \"%s\": start it, or set another "
                                  "data_dir",
                                  data_dir);
}

err_t node_init_make_directories(struct env *env, const char *path, struct err *e)
{
    char part[CONFIG_PATH_MAX], parent[CONFIG_PATH_MAX];
    err_t rc = ERR_OK;
    snprintf(parent, sizeof parent, "%s", path[0] == '/' ? "/" : ".");
    /* each iteration adds one path component to `part`, and makes that directory */
    for (size_t len = 0; rc == ERR_OK && path[len] != '\0';) {
        len += strspn(path + len, "/");
        len += strcspn(path + len, "/");
        snprintf(part, sizeof part, "%.*s", (int)len, path);
        rc = env_mkdir(env, part, e);
        if (rc == ERR_OK)
            rc = env_dir_sync(env, parent, e);
        else if (rc == ERR_ALREADY_EXISTS)
            rc = ERR_OK;
        memcpy(parent, part, strlen(part) + 1);
    }
    return rc;
}

/* Saves the certificates before the store is created, because a store without them could not start. */
static err_t prepare_certificates(const struct node_join_init *j, struct err *e)
{
    const char *data_dir = j->options.config->data_dir;
    err_t rc = node_init_check(j->options.env, data_dir, e);
    if (rc == ERR_OK)
        rc = node_init_make_directories(j->options.env, data_dir, e);
    return rc == ERR_OK ? save_certificates(j, e) : rc;
}

static err_t init_joined_store(const struct node_join_init *j, struct err *e)
{
    const struct node_options *o = &j->options;
    /* The new store gets the same `min_version` as the other stores. So it can go back to the previous version of the
     * program as long as they can. */
    uint32_t version = j->join->version > PD_VERSION_FLOOR ? j->join->version : PD_VERSION_FLOOR;
    if (version > STORAGE_VERSION)
        version = STORAGE_VERSION;
    struct storage_ident ident = { .store_id = j->join->store_id,
                                   .incarnation = env_random_u64(o->env),
                                   .min_version = version };
    struct storage_config c = node_storage_config(o);
    struct storage_first first = { .stores = buf_bytes(&j->join->stores) };
    memcpy(ident.cluster_id, j->join->cluster_id, sizeof ident.cluster_id);
    err_t rc = j->token != NULL ? prepare_certificates(j, e) : ERR_OK;
    return rc == ERR_OK ? storage_init(o->env, &c, &ident, &first, e) : rc;
}

static void join_done(struct node_join *join, err_t rc)
{
    struct node_join_init *j = join->user;
    j->error = join->error;
    if (rc == ERR_OK)
        rc = init_joined_store(j, &j->error);
    j->store_id = join->store_id;
    buf_free(&join->stores);
    buf_free(&join->certificate);
    tls_pair_free(&join->authority);
    tls_pair_free(&join->request);
    free(join);
    j->done(j, rc);
}

void node_init_join(struct node_join_init *j)
{
    struct node_join *join = must_calloc(1, sizeof *join);
    j->join = join;
    const struct config *c = j->options.config;
    *join = (struct node_join){ .addresses = c->cluster.join,
                                .expected_cluster = c->member.joins ? c->member.cluster_id : NULL,
                                .token = j->token,
                                .name = c->advertise_address[0] != 0 ? c->advertise_address
                                                                     : c->address,
                                .gateway = config_is_gateway(c),
                                .done = join_done,
                                .user = j };
    struct err e = { 0 };
    char hosts[TLS_HOSTS_MAX];
    node_hosts_wanted(c, join->name, hosts);
    if (j->token != NULL)
        must(tls_make_request(hosts, &join->request, &e));
    node_join_start(j->options.env, join);
}

void node_init_join_stop(struct node_join_init *j)
{
    node_join_stop(j->join);
    tls_pair_free(&j->join->request);
    free(j->join);
}
