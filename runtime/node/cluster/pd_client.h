/* The client of the placement driver on this store.
 *
 *   each second, and at once when a region of this store has changed or the PD leader asks for it:
 *        heartbeat --> the store that leads region 1 (without a connection if that is this store)
 *        <-- response: cluster metadata for the cache (pd/metadata.h), operators to run (run_operators.h)
 *
 * To find the PD leader, the client tries in this order: the leader that this store's own replica of region 1 knows;
 * the leader that another store has named; all known stores, one after the other; the addresses in cluster.join, if no
 * store is known or none has answered for 10 s. The file STORES in the data directory has the list of stores, so that a
 * restarted node finds them without cluster.join. It also has the rest of the metadata that requests need, except
 * the routes (survey.h). */
#pragma once

#include "base/err.h"
#include "base/list.h"
#include "pd/metadata.h"
#include "stores_file.h"

struct node;
struct node_pd_client;
enum { NODE_PARTITION_MAX = 64 }; /* stores in one call of node_pd_client_partition() */

/* Loads the saved list of stores, and passes their addresses to net_peers. After an error `*ret` is set too, and must
 * be closed. */
MUST_USE err_t node_pd_client_open(struct node *n, struct node_pd_client **ret, struct err *e);
/* Starts to send heartbeats. Call it when the node serves. */
void node_pd_client_start(struct node_pd_client *a);
void node_pd_client_stop(struct node_pd_client *a);
void node_pd_client_close(struct node_pd_client *a); /* NULL is allowed */
/* For a node that sends no heartbeats (bare.h): acts as if a PD leader of this version had just answered one, with
 * these valid records (pd_metadata_read()). */
void node_pd_client_assume(struct node_pd_client *a, struct bytes records);
/* Sends a heartbeat in the next turn; if the last one still has no response, after that response. */
void node_pd_client_heartbeat_now(struct node_pd_client *a);
/* Handles NET_WAKE, with which the PD leader requests a heartbeat. `store` is the PD leader, and `body` a pd.Store with
 * its address. ERR_INVALID_ARGUMENT: `body` has no address, or is malformed. */
MUST_USE err_t node_pd_client_handle_wake(struct node_pd_client *a, uint64_t store,
                                          struct bytes body, struct err *e);

/* Sets the address that a store has announced. An address from an earlier start of that store, according to `starts`,
 * is ignored. Also called for this node itself, because nodes that search for the cluster get this list of stores. */
void node_pd_client_store_moved(struct node_pd_client *a, uint64_t store,
                                const struct storage_starts *starts, struct bytes address);

/* Marks a store as removed from the cluster, because it is lost for good (recover_commands.h). The PD leader need not
 * know that yet. */
void node_pd_client_store_lost(struct node_pd_client *a, uint64_t store);
/* Calls w->done once, when the list of stores is saved in the file STORES, or could not be saved; perhaps before this
 * function returns. */
void node_pd_client_wait_saved(struct node_pd_client *a, struct stores_file_wait *w);
/* Writes the file STORES now. Blocks: call it before the event loop runs. */
MUST_USE err_t node_pd_client_save_stores(struct node_pd_client *a, struct err *e);

/* Returns the PD leader's store id; 0: not known. */
uint64_t node_pd_client_leader(const struct node_pd_client *a);
/* Returns true if a heartbeat was answered since the node has started. */
bool node_pd_client_has_heard(const struct node_pd_client *a);
/* Returns true until then, for at most a few seconds: a node that reaches no PD leader relies on what it has saved. */
bool node_pd_client_is_starting(const struct node_pd_client *a);
/* Returns the time in ns since the last successful heartbeat was sent. It grows while the cluster has no quorum or
 * cannot be reached. */
uint64_t node_pd_client_heartbeat_age(const struct node_pd_client *a);
/* Returns the version of the cluster (pd/version.h), which outlasts a restart; 0: not known yet. */
uint32_t node_pd_client_version(const struct node_pd_client *a);
/* Returns the min_version of this node's data directory: programs of an older version cannot open it (pd/version.h). */
uint32_t node_pd_client_min_version(const struct node_pd_client *a);
/* Returns why the last plan of the policies has failed, as of the last heartbeat; "": it has not. */
const char *node_pd_client_policy_error(const struct node_pd_client *a);
/* Has `heard` called after each response to a heartbeat; NULL: no longer. */
void node_pd_client_observe(struct node_pd_client *a, void (*heard)(void *user), void *user);
/* Tells the PD leader that this store has the files of all apps in its metadata. */
void node_pd_client_has_apps(struct node_pd_client *a);
/* Returns the cached cluster metadata. */
const struct pd_metadata *node_pd_client_metadata(const struct node_pd_client *a);
/* Checks that a namespace exists. ERR_NOT_FOUND: it does not. ERR_SERVER_IS_BUSY: this store is still finding out, so
 * call the function again soon. */
MUST_USE err_t node_pd_client_check_namespace(struct node_pd_client *a, uint32_t id);
/* Returns the cached metadata of a namespace; NULL: not known. Valid until the next turn. */
const struct storage_namespace *node_pd_client_namespace_by_id(const struct node_pd_client *a,
                                                               uint32_t id);
/* Returns true if this node knows that the namespace was dropped. The other functions treat it as one that does not
 * exist. */
bool node_pd_client_is_dropped(const struct node_pd_client *a, uint32_t id);
/* Returns true if new log entries have placed commands (storage/command.h): a hard rule forbids a store. */
bool node_pd_client_places(const struct node_pd_client *a);
/* Returns the kind of a namespace's mode, which may be MODE_DROPPED. MODE_STRONG if the namespace is not known here. */
enum mode_kind node_pd_client_mode(const struct node_pd_client *a, uint32_t id);
/* Returns true if a change is in the file STORES. Otherwise makes that happen soon. `is_cached`: the cache has it. */
bool node_pd_client_has_saved(struct node_pd_client *a, bool is_cached);
/* Calls `each` for every namespace in this store's rows, and then for every one in the cached cluster metadata. A
 * namespace that is in both comes twice. */
void node_pd_client_namespaces(const struct node_pd_client *a,
                               void (*each)(void *user, const struct storage_namespace *ns),
                               void *user);
/* Finds a namespace by its name. False: this node does not know it. */
bool node_pd_client_namespace_by_name(const struct node_pd_client *a, struct bytes name,
                                      struct storage_namespace *ret);
/* Finds a namespace by its name. Errors as for node_pd_client_check_namespace(). */
MUST_USE err_t node_pd_client_find_namespace(struct node_pd_client *a, struct bytes name,
                                             struct storage_namespace *ret);
/* Drops this node's messages to these stores from now on, like a network partition. For tests and demos. Messages from
 * these stores still arrive: to drop them too, call the function on those stores. Each call replaces the list of the
 * last one; with `count` 0 no messages are dropped any more. */
void node_pd_client_partition(struct node_pd_client *a, const uint64_t *stores, unsigned count);
/* Checks whether messages of a store may be accepted. ERR_ALREADY_EXISTS: the store was removed from the cluster, or
 * the cluster knows another incarnation of it. */
MUST_USE err_t node_pd_client_check_store(const struct node_pd_client *a, uint64_t store,
                                          uint64_t incarnation, struct err *e);
