#include "store_check.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/must.h"
#include "pd_client.h"
#include "node_int.h"
#include "tls/own_certificate.h"

enum {
    /* The first stores have the lowest ids, and there are at most so many of them. */
    DIRECTORIES_MAX = RAFT_MAX_PEERS,
    DIRECTORY_BYTES = 16, /* in a hello: id and incarnation */
};

/* What this node has seen of a store since the node started. `incarnation`: 0 until an accepted hello names it. */
struct known_store {
    uint64_t store, incarnation;
    struct storage_last_report last_report;
    bool was_empty;
};

struct node_store_check {
    const struct node *node;
    struct known_store *known;
    size_t count;
    uint64_t foreign_count; /* refused hellos and lists of other foundings */
};

struct node_store_check *node_store_check_new(const struct node *n)
{
    struct node_store_check *w = must_calloc(1, sizeof *w);
    w->node = n;
    return w;
}

void node_store_check_free(struct node_store_check *w)
{
    if (w != NULL)
        free(w->known);
    free(w);
}

/* Returns the record of a store, and creates it if there is none. */
static struct known_store *get_known(struct node_store_check *w, uint64_t store)
{
    for (size_t i = 0; i < w->count; i++)
        if (w->known[i].store == store)
            return &w->known[i];
    w->known = must_realloc(w->known, (w->count + 1) * sizeof *w->known);
    w->known[w->count] = (struct known_store){ .store = store };
    return &w->known[w->count++];
}

/* ---- Foundings ---- */

/* Returns the incarnation of a store according to the cluster or, if that has not told yet, to hellos; 0: not known. */
static uint64_t known_incarnation_of(const struct node_store_check *w, uint64_t store)
{
    const struct node *n = w->node;
    const struct pd_store *s = pd_metadata_find_store(node_pd_client_metadata(n->pd_client), store);
    if (store == n->node_id)
        return storage_ident(n->store)->incarnation;
    if (s != NULL && s->incarnation != 0)
        return s->incarnation;
    for (size_t i = 0; i < w->count; i++)
        if (w->known[i].store == store)
            return w->known[i].incarnation;
    return 0;
}

/* Refuses another node that knows `store` with this incarnation, if this node knows a different one. */
static err_t check_founding(struct node_store_check *w, uint64_t store, uint64_t incarnation,
                            struct err *e)
{
    uint64_t known = known_incarnation_of(w, store);
    if (known == 0 || incarnation == 0 || known == incarnation)
        return ERR_OK;
    w->foreign_count++;
    /* The text is short, so that the refused store logs all of it (net_peer_status.why). */
    return err_set(
        e, ERR_FAILED_PRECONDITION,
        "the cluster was founded twice, with two directories of store %llu: keep them, and see docs/reference/troubleshooting.md",
        (unsigned long long)store);
}

static err_t check_directories(struct node_store_check *w, struct bytes in, struct err *e)
{
    uint64_t store, incarnation;
    err_t rc = ERR_OK;
    if (in.len % DIRECTORY_BYTES != 0 || in.len / DIRECTORY_BYTES > DIRECTORIES_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "the list of data directories is malformed");
    while (rc == ERR_OK && take_u64(&in, &store) && take_u64(&in, &incarnation))
        rc = check_founding(w, store, incarnation, e);
    return rc;
}

/* Takes over the directories of an accepted hello. So a new store follows one founding, and cannot connect two. */
static void learn_directories(struct node_store_check *w, struct bytes in)
{
    uint64_t store, incarnation;
    while (take_u64(&in, &store) && take_u64(&in, &incarnation))
        if (known_incarnation_of(w, store) == 0)
            get_known(w, store)->incarnation = incarnation;
}

static bool says_empty(const struct net_store_hello *hello)
{
    struct bytes in = hello->directories;
    uint64_t store, incarnation;
    while (take_u64(&in, &store) && take_u64(&in, &incarnation))
        if (store == hello->store)
            return incarnation == 0;
    return false;
}

bool node_store_check_was_empty(const struct node_store_check *w, uint64_t store)
{
    for (size_t i = 0; i < w->count; i++)
        if (w->known[i].store == store)
            return w->known[i].was_empty;
    return false;
}

void node_store_check_put_directories(const struct node_store_check *w, struct buf *out)
{
    const struct node *n = w->node;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    struct region_info system;
    /* The metadata does not show this if the file STORES was lost, or not written yet. */
    bool is_empty = region_info(n->regions, REGION_SYSTEM, &system) == ERR_OK && system.last == 0;
    for (size_t i = 0; i < m->store_count && i < DIRECTORIES_MAX; i++) {
        uint8_t directory[DIRECTORY_BYTES];
        store_u64(directory, m->stores[i].id);
        store_u64(directory + 8, m->stores[i].id == n->node_id && !is_empty
                                     ? storage_ident(n->store)->incarnation
                                     : m->stores[i].incarnation);
        must_append(out, bytes_from(directory, sizeof directory));
    }
}

err_t node_store_check_list(struct node_store_check *w, struct bytes response, struct err *e)
{
    struct pd_store store;
    struct bytes item;
    err_t rc = ERR_OK;
    while (rc == ERR_OK && pd_next_item(&response, PD_RESPONSE_STORE, &item))
        if (pd_store_read(item, &store, NULL) == ERR_OK)
            rc = check_founding(w, store.id, store.incarnation, e);
    return rc;
}

uint64_t node_store_check_foreign_count(const struct node_store_check *w)
{
    return w->foreign_count;
}

/* ---- One store ---- */

/* Refuses a store whose data directory is not the known one. `known_incarnation` 0: none is known. */
static err_t check_directory(uint64_t store, uint64_t known_incarnation, uint64_t incarnation,
                             struct err *e)
{
    if (known_incarnation == 0 || known_incarnation == incarnation)
        return ERR_OK;
    return err_set(
        e, ERR_ALREADY_EXISTS,
        "store %llu is registered with another data directory, whose acknowledged data is missing "
        "here: remove store %llu from the cluster, then add this machine as a new store with "
        "flotilla init --join",
        (unsigned long long)store, (unsigned long long)store);
}

#define REMOVED "was removed from the cluster" /* other versions send and recognize these words */

bool node_store_check_says_removed(const char *message)
{
    return strstr(message, REMOVED) != NULL;
}

void node_store_check_erase_key(const struct node *n)
{
    struct tls_directory d;
    struct err e = { 0 };
    tls_directory_paths(n->config.data_dir, &d);
    if (!tls_directory_can_sign(n->env, &d))
        return;
    if (env_remove(n->env, d.authority_key, &e) == ERR_OK &&
        env_dir_sync(n->env, d.path, &e) == ERR_OK)
        logger_info(n->log, "this removed store has deleted the key of the CA");
    else
        logger_error(n->log, "the key of the CA could not be deleted: delete it", logger_err(&e));
}

/* Only stores check whether a data directory is an older copy. A gateway must not: an administrator may restore the
 * directories of all stores from older copies while the gateway runs. The gateway then remembers higher start counters,
 * and would refuse every store. All of them would stop, and could not be started again. */
err_t node_store_check_hello(struct node_store_check *w, const struct net_store_hello *hello,
                             struct err *e)
{
    uint64_t store = hello->store, incarnation = hello->incarnation;
    bool checks_starts = !config_is_gateway(&w->node->config);
    struct storage_starts starts;
    /* This comes first: the errors below end the other store, which may have the last copy of the data. */
    err_t rc = check_directories(w, hello->directories, e);
    if (rc != ERR_OK || store == 0) /* nothing is learned from a peer with a gateway certificate */
        return rc;
    if (storage_starts_decode(hello->starts, &starts) != ERR_OK)
        return err_set(e, ERR_INVALID_ARGUMENT, "the start counters of store %llu are malformed",
                       (unsigned long long)store);
    const struct pd_store *in_metadata =
        pd_metadata_find_store(node_pd_client_metadata(w->node->pd_client), store);
    /* Refuse a removed store, which makes it stop. If removed stores kept running and had a majority of a region's
     * replicas, they could elect a leader among themselves. */
    if (in_metadata != NULL && in_metadata->desired_state == PD_STORE_REMOVED)
        return err_set(e, ERR_ALREADY_EXISTS,
                       "store %llu " REMOVED ", and its data is obsolete: move its "
                       "directory away, and add the machine as a new store with flotilla init "
                       "--join",
                       (unsigned long long)store);
    struct known_store *seen = get_known(w, store);
    /* the last log batch that the store has synced, according to its messages to this node */
    uint64_t synced = region_store_synced(w->node->regions, store);
    seen->last_report.synced =
        synced > seen->last_report.synced ? synced : seen->last_report.synced;
    /* The store is compared with what this node has seen itself, and then with the cluster metadata. */
    rc = check_directory(store, seen->incarnation, incarnation, e);
    if (rc == ERR_OK && checks_starts)
        rc = storage_starts_check(store, &starts, &seen->last_report, e);
    if (rc == ERR_OK && in_metadata != NULL)
        rc = check_directory(store, in_metadata->incarnation, incarnation, e);
    if (rc == ERR_OK && in_metadata != NULL && checks_starts)
        rc =
            storage_starts_check(store, &starts,
                                 &(struct storage_last_report){ .starts = in_metadata->starts,
                                                                .start_id = in_metadata->start_id },
                                 e);
    if (rc != ERR_OK)
        return rc;
    *seen = (struct known_store){ store,
                                  incarnation,
                                  { starts.count, starts.last[0].id, seen->last_report.synced },
                                  seen->was_empty || says_empty(hello) };
    learn_directories(w, hello->directories);
    return ERR_OK;
}
