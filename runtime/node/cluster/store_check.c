#include "store_check.h"

#include <stdlib.h>

#include "base/must.h"
#include "pd_client.h"
#include "node_int.h"

/* What this node has seen of a store since the node started. `incarnation`: 0 until a hello of the store is
 * accepted. */
struct known_store {
    uint64_t store, incarnation;
    struct storage_last_report last_report;
};

struct node_store_check {
    const struct node *node;
    struct known_store *known;
    size_t count;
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

/* Only stores check whether a data directory is an older copy. A gateway must not: an administrator may restore the
 * directories of all stores from older copies while the gateway runs. The gateway then remembers higher start counters,
 * and would refuse every store. All of them would stop, and could not be started again. */
err_t node_store_check_hello(struct node_store_check *w, uint64_t store, uint64_t incarnation,
                             struct bytes encoded_starts, struct err *e)
{
    bool checks_starts = !config_is_gateway(&w->node->config);
    struct storage_starts starts;
    if (storage_starts_decode(encoded_starts, &starts) != ERR_OK)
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
    err_t rc = check_directory(store, seen->incarnation, incarnation, e);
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
    if (rc == ERR_OK)
        *seen = (struct known_store){
            store, incarnation, { starts.count, starts.last[0].id, seen->last_report.synced }
        };
    return rc;
}
