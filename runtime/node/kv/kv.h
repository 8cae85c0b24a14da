/* Handlers of key-value requests.
 *
 *  node_call --body, decoded in place--> struct command --> kv_backend (the regions; a fake in tests)
 *                                                                | later
 *  node_call_reply <--response, encoded by hand-- results
 *
 * Request bodies are borrowed from the connection until the response. Operations are pooled. */
#pragma once

#include "serving/calls.h"
#include "net/rpc.h"
#include "region/region.h"

struct kv_route {
    uint64_t region_id, leader_store; /* 0: not known */
    /* valid until the next lookup */
    struct bytes start;  /* the region's start key */
    struct bytes region; /* encoded kv.Region */
    struct bytes end;    /* the region's end key, which is never narrowed; empty: it has none */
};

/* The handlers' interface to the store. backend.c implements it with regions, kv_test.c with a fake. Each operation
 * calls its `done` exactly once, on the loop thread, perhaps before the function that starts it returns. */
struct kv_backend {
    void (*write)(void *self, struct region_write *w);
    /* Like write(), for commands from another store. Their keys begin with the bucket or shard, as stored rows do. */
    void (*write_rows)(void *self, struct region_write *w);
    /* Like write(), for rows of a backup, which may be in several regions. */
    void (*write_restored)(void *self, struct region_write *w);
    /* Checks that a row of a backup may be written to its namespace. FAILED_PRECONDITION: the namespace is neither
     * "default" nor being restored; INVALID_ARGUMENT: the row is a raw put, but not an exactly-once write. Also returns
     * the errors of `check_namespace`. Sets `c->client_hlc` to the row's stamp, if it has one, so that later writes get
     * greater stamps. */
    err_t (*check_restored_row)(void *self, struct command *c);
    /* Returns the result of command `i`. Valid inside the `done` of a write whose rc is ERR_OK. */
    const struct storage_result *(*result)(void *self, const struct region_write *w, uint32_t i);
    void (*get)(void *self, struct region_read *q);
    void (*scan)(void *self, struct region_scan *s);
    /* Returns the stamp for the response to a read of `key`. It is at least the stamp of every write that the read may
     * have seen. `region` is the region that the request names, which saves a search; 0: none. */
    uint64_t (*read_hlc)(void *self, uint64_t region, uint32_t ns, struct bytes key);
    /* Checks that clients can use a namespace. ERR_NOT_FOUND: it does not exist; ERR_SERVER_IS_BUSY: this store does
     * not know yet whether it exists; ERR_MODE_MISMATCH: it is for assertions. */
    err_t (*check_namespace)(void *self, uint32_t id);
    /* Checks that no restore is filling a namespace. ERR_SERVER_IS_BUSY. May be NULL. */
    err_t (*check_whole)(void *self, uint32_t id, struct err *e);
    /* Checks that a client's `request` may write this key: node_txn_check_plain(). May be NULL. */
    err_t (*check_plain)(void *self, uint32_t ns, struct bytes key, struct bytes request,
                         struct err *e);
    /* Finds the route of a key. False: it is not known on this node. */
    bool (*find_route)(void *self, uint32_t ns, struct bytes key, struct kv_route *ret);
    /* Returns the nearest other store with a replica of the route's region; 0: none is known. May be NULL. */
    uint64_t (*nearest_replica)(void *self, const struct kv_route *route);
    /* Narrows the range of a route to the part that clients of this namespace may see. May be NULL. */
    void (*narrow_route)(void *self, uint32_t ns, struct kv_route *route);
    /* Returns true if clients cannot know the region of a key. The region that a request names is then ignored. May be
     * NULL. */
    bool (*hides_regions)(void *self, uint32_t ns);
    void *self;
};
struct kv_config {
    uint32_t scan_rows_max;  /* limit of rows in one response */
    uint32_t scan_bytes_max; /* limit of bytes of keys and values in one response */
};

struct kv;
/* Adds the methods to `calls`. */
struct kv *kv_new(struct node_calls *calls, const struct kv_backend *backend,
                  const struct kv_config *config);
void kv_free(struct kv *kv); /* No operation may be running. NULL is allowed. */

/* Answers a request that a region has refused: forwards it to the leader (forward.h), or sends the error. If this node
 * knows which store or regions have the keys now, the error names them. `asked`: the `count` commands of the request;
 * only their `region_id`, `namespace_id`, `key`, `stale_ms` and `read_at` are read. */
typedef void kv_refuse_fn(struct kv *kv, const struct node_call *call, err_t rc,
                          const char *message, uint32_t backoff_ms, const struct region_hint *hint,
                          const struct command *asked, uint32_t count);
kv_refuse_fn kv_refuse;
