/* Shared by the key-value handlers. */
#pragma once

#include "kv.h"
#include "base/pb.h"

enum { KV_OPS_KEPT = 1024 }; /* maximum number of operations in the pool */

/* How the methods of one handler differ (node_method.variant). */
struct kv_method {
    enum command_kind kind; /* only for single writes */
    bool cas;               /* only for reads: the keys are versioned */
    bool down;              /* only for scans: from the last key to the first */
    bool from_store;        /* only for batches: another store sends them (kv_backend.write_rows) */
    bool restored;          /* only for batches: rows of a backup (kv_backend.write_restored) */
};

/* One request, from its handler to its response. */
struct kv_op {
    struct kv_op *next; /* in the pool */
    struct kv *kv;
    const struct kv_method *method;
    struct node_call call;
    union {
        struct region_write write;
        struct region_read read;
        struct region_scan scan;
    };
    struct command command;   /* of a request for a single write */
    struct bytes body;        /* its encoded form */
    struct command *commands; /* of a batch; owned */
    struct bytes *bodies;     /* their encoded forms */
    struct buf value; /* of a read; its memory is kept for the next request unless it is large */
    struct buf reply;
    struct err error; /* from decoding the request */
};

struct kv {
    struct kv_backend backend;
    struct kv_config config;
    struct kv_op *pool;
    unsigned pooled;
    uint64_t under_way;
};

struct kv_op *kv_op_begin(struct kv *kv, const struct node_call *call);
/* Returns the operation to the pool. Call it after the response was sent, or when another part of the node will send
 * the response. */
void kv_op_end(struct kv_op *op);
/* Sends a response that has only a Status, and ends the operation. */
void kv_op_fail(struct kv_op *op, err_t rc, const char *message, uint32_t backoff_ms);
/* Calls kv_refuse(), and ends the operation. */
void kv_op_refuse(struct kv_op *op, err_t rc, const char *message, uint32_t backoff_ms,
                  const struct region_hint *hint, const struct command *asked, uint32_t count);
/* Checks whether a conflict lacks the current value that the client has requested (storage_result.no_room). If so,
 * answers SERVER_IS_BUSY, ends the operation and returns true. Sending the conflict would be unsafe: the client could
 * take the missing value for an empty one, and overwrite the key. */
bool kv_op_fail_if_no_room(struct kv_op *op, const struct storage_result *result);
/* Raises the effect of the request by the results of op->write, which has ended. */
void kv_op_raise_effect(struct kv_op *op);
/* Sends op->reply, whose status is `rc`, and ends the operation. */
void kv_op_reply(struct kv_op *op, err_t rc);

/* Checks that clients can use a namespace. The message of the error names it. */
MUST_USE err_t kv_check_namespace(struct kv *kv, uint32_t id, struct err *e);
/* The same for a client's request, which must not see a namespace that is half restored. `key`: empty for a range. */
MUST_USE err_t kv_check_request(struct kv *kv, uint32_t id, struct bytes key, struct err *e);
/* The same for a command of a client's write. */
MUST_USE err_t kv_check_write(const struct kv_op *op, const struct command *c, struct err *e);
/* Decodes the Context of a batch or a scan: region_id 1, conf_ver 2, version 3, peer_id 4, hlc 5, stale_ms 6, at 7.
 * ERR_INVALID_ARGUMENT: it is malformed, or has a field of an exactly-once write (client_id 8, seq 9, answered 10). A
 * scan writes nothing, and in a batch these fields are in the Context of each command. */
MUST_USE err_t kv_decode_context_without_seq(struct bytes in, struct region_context *ret,
                                             struct err *e);
/* Appends the Status of one command's result as field `number`. */
void kv_put_result(struct buf *b, uint32_t number, const struct storage_result *result,
                   const struct command *command);

void kv_handle_write(void *user, const struct node_call *call);
void kv_handle_get(void *user, const struct node_call *call);
void kv_handle_scan(void *user, const struct node_call *call);
void kv_handle_batch(void *user, const struct node_call *call);
