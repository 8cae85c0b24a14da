/* Finds the bucket of a key, or the shard of an assertion: a hash of the key or the subject. If the namespace has a
 * shard function in Lua (script/shard.h), the result of that function is hashed instead.
 *
 *   namespace in the cluster's metadata --> its function's text --> shard_function --first call--> a Lua state
 *
 * The loop thread calls node_sharding_find(), and never runs a shard function. Lanes run them, one at a time. */
#pragma once

#include "model/slots.h"
#include "cores.h"
#include "storage/store.h"

struct account;
struct node_sharding;
struct shard_function;

/* limit for namespaces with a shard function; each needs a Lua state of some hundred KiB */
enum { SHARDING_FUNCTIONS_MAX = 64 };

MUST_USE err_t node_sharding_open(struct env *env, struct account *account,
                                  struct node_sharding **ret, struct err *e);
void node_sharding_close(struct node_sharding *all); /* NULL is allowed */

/* Returns the function of a namespace, valid until node_sharding_close(). NULL: it has none. */
struct shard_function *node_sharding_find(struct node_sharding *all,
                                          const struct storage_namespace *ns);
/* Finds the slot (model/slots.h). `first` and `second`: a key and {0}, or a subject and a
 * predicate. `f` NULL: `first` is hashed. With a shard function this call blocks, and must be made in a lane.
 * ERR_INVALID_ARGUMENT: the shard function fails for this input. */
MUST_USE err_t node_sharding_slot(struct shard_function *f, struct bytes first, struct bytes second,
                                  struct slots slots, uint16_t *ret, struct err *e);
/* The same, but returns the shard key: `first`, or the function's result in the empty buffer `room`. */
MUST_USE err_t node_sharding_key(struct shard_function *f, struct bytes first, struct bytes second,
                                 struct buf *room, struct bytes *ret, struct err *e);

/* Checks a shard function before a namespace gets it: script_shard_check() on another thread. `done` is called once,
 * perhaps before node_sharding_check() returns. */
struct node_sharding_check {
    struct bytes text;   /* borrowed until `done` */
    bool for_assertions; /* the function gets subjects and predicates; else it gets keys */
    bool restored;       /* the function comes from a backup: only the limits are checked */
    void (*done)(struct node_sharding_check *c);
    err_t rc;
    struct err error;
    struct env_job job; /* this and the following field are private */
    uint64_t seed;
};
void node_sharding_check(struct env *env, struct storage *store, struct cores *cores,
                         struct node_sharding_check *c);
