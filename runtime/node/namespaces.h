/* Finds, lists and creates namespaces: for RPCs and for scripts.
 *
 * Namespaces are rows of the system region, so the leader of that region answers, after it has proved its leadership.
 * Only GetNamespace is answered by every node that knows the namespace. A new namespace gets its id when it is
 * proposed, and is proposed only after the previous one was applied: otherwise two could get the same id. */
#pragma once

#include "calls.h"
#include "region/region.h"

struct node_drops;
struct node_namespaces;

struct node_namespaces *node_namespaces_new(struct node_calls *calls, struct region_store *regions,
                                            struct storage *store);
/* Sets `check_version`, which returns an error if the cluster does not have `version` yet (pd/version.h). A namespace
 * that needs this version is then not created. */
void node_namespaces_set_version_check(struct node_namespaces *n,
                                       err_t (*check_version)(void *user, uint32_t version,
                                                              struct err *e),
                                       void *user);
/* Sets `find`, which looks for a namespace in this node's copy of the list. An old copy does no harm: no other
 * namespace gets a name while a store may still have its old id (drop/drop.h). If `find` returns false, the namespace
 * may be new, and only the leader of the system region knows. */
void node_namespaces_use_cache(struct node_namespaces *n,
                               bool (*find)(void *user, struct bytes name,
                                            struct storage_namespace *ret),
                               void *user);
/* From now on, names that dropped namespaces still have are refused with the reason. */
void node_namespaces_use_drops(struct node_namespaces *n, const struct node_drops *drops);
/* No request may be running. NULL is allowed. */
void node_namespaces_free(struct node_namespaces *n);

/* A request to create a namespace. The caller owns it. `done` is called once, perhaps before node_namespaces_create()
 * returns. */
struct node_namespace_create {
    /* borrowed until `done`; mode: "strong" (also if empty), "eventual", "hash:64" or "assertion:64" */
    struct bytes name, mode;
    /* Lua text, which the caller has checked; empty: none. With mode "eventual" it is the merge function
     * (eventual/function.c), with "hash" and "assertion" the shard function (sharding.h) */
    struct bytes function;
    /* The namespace is for a restore. Backups leave it out until RestoreEnd has given it its final name. */
    bool restoring;
    uint64_t deadline;
    void (*done)(struct node_namespace_create *c);
    /* OK, ALREADY_EXISTS, INVALID_ARGUMENT, UPGRADE_REQUIRED, RESOURCE_EXHAUSTED (too many namespaces), or an error of
     * region_propose() */
    err_t rc;
    struct region_hint hint;          /* with NOT_LEADER */
    struct storage_namespace created; /* with OK */
    uint32_t backoff_ms;
    struct err error;
    struct list node; /* private */
};
/* Parses the mode of such a request, in which "hash" and "assertion" stand for the default number of buckets. */
struct mode node_namespaces_parse_mode(struct bytes text);
/* Creates a namespace, after those that were requested before. SERVER_IS_BUSY: too many requests wait. */
void node_namespaces_create(struct node_namespaces *n, struct node_namespace_create *c);
