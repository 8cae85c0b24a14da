/* Puts, gets, deletes, batches, timestamps, snapshots and calls: with a callback, or blocking. */
#include "client_int.h"

#include <stdlib.h>

#include "fields/txnpb.h"
#include "flotilla/procedure.h"
#include "flotilla/snapshot.h"

/* Returns true if a response with this code may have more than a message. */
static bool has_result(int code)
{
    return code == FLOTILLA_OK || code == FLOTILLA_CONFLICT || code == FLOTILLA_CALL_REFUSED ||
           code == FLOTILLA_CALL_FAILED;
}

/* ---- With a callback ---- */

/* Converts a response to a struct flotilla_result, and calls the caller's callback with it. */
static void finish_public(struct client_op *op, const struct client_reply *reply)
{
    struct flotilla_result r = { .code = reply->code,
                                 .backoff_ms = reply->backoff_ms,
                                 .message = reply->message };
    bool answered = reply->body.len > 0;
    if (answered && has_result(r.code) && !client_message_result(op, reply, &r)) {
        r = (struct flotilla_result){
            .code = op->flags & CLIENT_WRITE ? FLOTILLA_UNDETERMINED : FLOTILLA_INTERNAL,
            .message = "the server's response is missing required fields",
        };
    }
    if (op->kind == FLOTILLA_OP_BATCH && r.code != FLOTILLA_OK)
        client_batch_fill_all(op->batch, r.code);
    else if (op->kind == FLOTILLA_OP_BATCH && client_batch_has_expired(reply->body))
        r = (struct flotilla_result){ .code = FLOTILLA_UNDETERMINED, .message = CLIENT_FORGOTTEN };
    if (op->call.is_traced) {
        struct bytes trace = client_message_bytes(reply->body, PB_CALL_RESPONSE_TRACE);
        r.trace = flotilla_bytes(trace.data, trace.len);
    }
    op->done(op->user, &r);
}

/* Encodes the request of an operation. Makes a write exactly-once if that is switched on. NULL: `error` says why. */
static struct client_op *make_request(struct flotilla *f, const struct flotilla_op *op,
                                      struct flotilla_error *error)
{
    bool is_call = op->kind == FLOTILLA_OP_CALL || op->kind == FLOTILLA_OP_TRACE ||
                   op->kind == FLOTILLA_OP_DRY_RUN;
    struct client_op *request =
        is_call ? client_call_request(f, op, error) : client_message_request(op, error);
    if (request != NULL && f->once_enabled && op->kind == FLOTILLA_OP_BATCH &&
        !client_batch_fits_exactly_once(op->batch)) {
        client_error(error, FLOTILLA_TOO_LARGE,
                     "the batch is too large for writes that are done exactly once, which take %d "
                     "bytes more each: commit fewer at a time",
                     (int)CLIENT_SEQ_CONTEXT_BYTES);
        client_op_free(request);
        return NULL;
    }
    if (request != NULL && (request = client_make_exactly_once(f, request)) == NULL)
        client_error(error, FLOTILLA_RESOURCE_EXHAUSTED,
                     "no memory for the sequence numbers of a batch");
    if (request == NULL)
        return NULL;
    if (op->kind != FLOTILLA_OP_SNAPSHOT_GET) {
        request->stale_ms = f->stale_ms;
        request->read_at = f->read_at;
    }
    request->finish = finish_public;
    return request;
}

int client_submit(struct flotilla *f, const struct flotilla_op *op, flotilla_done *done, void *user,
                  struct client_op **ret, struct flotilla_error *error)
{
    struct flotilla_error local_error;
    error = error != NULL ? error : &local_error;
    client_error_clear(error);
    struct client_op *request = make_request(f, op, error);
    if (request == NULL)
        return error->code;
    request->done = done;
    request->user = user;
    *ret = request;
    return client_op_submit(f, request, op->timeout_ms, error);
}

int flotilla_submit(struct flotilla *f, const struct flotilla_op *op, flotilla_done *done,
                    void *user, struct flotilla_error *error)
{
    struct client_op *request;
    return client_submit(f, op, done, user, &request, error);
}

/* ---- Blocking ---- */

/* A blocking call, and its results. */
struct call {
    struct client_wait wait; /* first member: finish_blocking() gets a pointer to it as `user` */
    uint64_t version, first_timestamp, hlc;
    struct flotilla_value *value; /* where to copy the value; NULL: the caller does not want it */
    bool is_procedure;
};

/* Copies `found`, the version and the value of a result. False: no memory for the value; the rest was copied. */
static bool copy_value(struct flotilla_value *to, const struct flotilla_result *r)
{
    *to = (struct flotilla_value){ .found = r->found, .version = r->version };
    if (!r->found || r->value.data == NULL)
        return true;
    to->data = malloc(r->value.len + 1);
    if (to->data == NULL)
        return false;
    if (r->value.len > 0)
        memcpy(to->data, r->value.data, r->value.len);
    ((char *)to->data)[r->value.len] = '\0';
    to->len = r->value.len;
    return true;
}

/* Called with the result of a blocking call: copies what the call returns, and ends the wait. If there is no memory for
 * the value, a get fails, and a CONFLICT is returned without the current value. */
static void finish_blocking(void *user, const struct flotilla_result *r)
{
    struct call *c = user;
    c->version = r->version;
    c->first_timestamp = r->first;
    c->hlc = r->hlc;
    bool wanted = c->value != NULL && has_result(r->code);
    if (wanted && !copy_value(c->value, r) && r->code == FLOTILLA_OK)
        client_wait_end(&c->wait,
                        c->is_procedure ? FLOTILLA_RESULT_LOST : FLOTILLA_RESOURCE_EXHAUSTED,
                        CLIENT_NO_BACKOFF, "no memory for the value");
    else
        client_wait_end(&c->wait, r->code, r->backoff_ms, r->message);
}

/* Sends the request of a blocking call and waits for its result. */
static int run_blocking(struct flotilla *f, const struct flotilla_op *op, struct call *c,
                        struct flotilla_error *error)
{
    struct flotilla_error local_error;
    error = error != NULL ? error : &local_error;
    client_error_clear(error);
    if (c->value != NULL)
        *c->value = (struct flotilla_value){ 0 };
    struct client_op *request = make_request(f, op, error);
    if (request == NULL)
        return error->code;
    request->done = finish_blocking;
    return client_op_run(f, request, &c->wait, error);
}

int flotilla_raw_put(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                     struct flotilla_bytes value, struct flotilla_error *error)
{
    struct flotilla_op op = { .kind = FLOTILLA_OP_RAW_PUT, .ns = ns, .key = key, .value = value };
    return run_blocking(f, &op, &(struct call){ 0 }, error);
}

int flotilla_get(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                 struct flotilla_value *ret, struct flotilla_error *error)
{
    struct flotilla_op op = { .kind = FLOTILLA_OP_GET, .ns = ns, .key = key };
    return run_blocking(f, &op, &(struct call){ .value = ret }, error);
}

int flotilla_delete(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                    struct flotilla_error *error)
{
    struct flotilla_op op = { .kind = FLOTILLA_OP_DELETE, .ns = ns, .key = key };
    return run_blocking(f, &op, &(struct call){ 0 }, error);
}

int flotilla_cas_put(struct flotilla *f, uint32_t ns, struct flotilla_bytes key, uint64_t expected,
                     struct flotilla_bytes value, uint64_t *version, struct flotilla_value *current,
                     struct flotilla_error *error)
{
    struct flotilla_op op = { .kind = FLOTILLA_OP_CAS_PUT,
                              .ns = ns,
                              .key = key,
                              .value = value,
                              .expected = expected,
                              .want_current = current != NULL };
    struct call c = { .value = current };
    int rc = run_blocking(f, &op, &c, error);
    if (rc == FLOTILLA_OK && version != NULL)
        *version = c.version;
    return rc;
}

int flotilla_cas_get(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                     struct flotilla_value *ret, struct flotilla_error *error)
{
    struct flotilla_op op = { .kind = FLOTILLA_OP_CAS_GET, .ns = ns, .key = key };
    return run_blocking(f, &op, &(struct call){ .value = ret }, error);
}

int flotilla_cas_delete(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                        const uint64_t *expected, uint64_t *version, struct flotilla_value *current,
                        struct flotilla_error *error)
{
    struct flotilla_op op = { .kind = FLOTILLA_OP_CAS_DELETE,
                              .ns = ns,
                              .key = key,
                              .conditional = expected != NULL,
                              .expected = expected != NULL ? *expected : 0,
                              .want_current = current != NULL };
    struct call c = { .value = current };
    int rc = run_blocking(f, &op, &c, error);
    if (rc == FLOTILLA_OK && version != NULL)
        *version = c.version;
    return rc;
}

int flotilla_get_tso(struct flotilla *f, uint32_t count, uint64_t *first,
                     struct flotilla_error *error)
{
    struct flotilla_op op = { .kind = FLOTILLA_OP_GET_TSO, .count = count };
    struct call c = { 0 };
    int rc = run_blocking(f, &op, &c, error);
    if (rc == FLOTILLA_OK)
        *first = c.first_timestamp;
    return rc;
}

int flotilla_snapshot(struct flotilla *f, uint32_t ns, uint64_t at, uint32_t ago_ms,
                      uint64_t *stamp, struct flotilla_error *error)
{
    struct flotilla_op op = {
        .kind = FLOTILLA_OP_SNAPSHOT, .ns = ns, .expected = at, .count = ago_ms
    };
    struct call c = { 0 };
    int rc = run_blocking(f, &op, &c, error);
    if (rc == FLOTILLA_OK)
        *stamp = c.hlc;
    return rc;
}

int flotilla_snapshot_get(struct flotilla *f, uint32_t ns, uint64_t stamp,
                          struct flotilla_bytes key, struct flotilla_value *ret,
                          struct flotilla_error *error)
{
    struct flotilla_op op = {
        .kind = FLOTILLA_OP_SNAPSHOT_GET, .ns = ns, .key = key, .expected = stamp
    };
    return run_blocking(f, &op, &(struct call){ .value = ret }, error);
}

/* Waits for a get of the queue, whose tag is its index in `values`. */
static int take_value(struct flotilla_queue *queue, struct flotilla_value *values,
                      struct flotilla_error *error)
{
    struct flotilla_completion c;
    if (!flotilla_queue_next(queue, /* no limit */ -1, &c))
        return client_error(error, FLOTILLA_INVALID_ARGUMENT, "a callback cannot wait for keys");
    if (c.code != FLOTILLA_OK)
        return client_error(error, c.code, "%s", c.message);
    void *copy = c.found ? calloc(1, c.value.len + 1) : NULL;
    if (c.found && copy == NULL)
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a value");
    if (c.found && c.value.len > 0)
        memcpy(copy, c.value.data, c.value.len);
    values[c.tag] = (struct flotilla_value){ c.found, c.version, copy, c.value.len };
    return FLOTILLA_OK;
}

int flotilla_snapshot_get_many(struct flotilla *f, uint32_t ns, uint64_t stamp,
                               const struct flotilla_bytes *keys, size_t count,
                               struct flotilla_value *ret, struct flotilla_error *error)
{
    enum { AT_ONCE = 64 };
    struct flotilla_queue *queue = NULL;
    struct flotilla_op op = { .kind = FLOTILLA_OP_SNAPSHOT_GET, .ns = ns, .expected = stamp };
    for (size_t i = 0; i < count; i++)
        ret[i] = (struct flotilla_value){ 0 };
    int rc = flotilla_queue_open(f, &queue, error);
    for (size_t sent = 0, taken = 0; rc == FLOTILLA_OK && taken < count;) {
        if (sent < count && sent - taken < AT_ONCE) {
            op.key = keys[sent];
            rc = flotilla_queue_submit(queue, &op, sent++, error);
        } else {
            rc = take_value(queue, ret, error);
            taken++;
        }
    }
    flotilla_queue_close(queue);
    for (size_t i = 0; i < count && rc != FLOTILLA_OK; i++)
        flotilla_value_free(&ret[i]);
    return rc;
}

int flotilla_batch_commit(struct flotilla *f, struct flotilla_batch *batch,
                          struct flotilla_error *error)
{
    struct flotilla_op op = { .kind = FLOTILLA_OP_BATCH, .batch = batch };
    return run_blocking(f, &op, &(struct call){ 0 }, error);
}

int flotilla_call_detailed(struct flotilla *f, uint32_t ns, const char *procedure,
                           struct flotilla_bytes arguments, struct flotilla_bytes home,
                           struct flotilla_value *results, struct flotilla_error *error)
{
    struct flotilla_op op = {
        .kind = FLOTILLA_OP_CALL, .ns = ns, .key = home, .value = arguments, .procedure = procedure
    };
    return run_blocking(f, &op, &(struct call){ .value = results, .is_procedure = true }, error);
}

int flotilla_call(struct flotilla *f, uint32_t ns, const char *procedure,
                  struct flotilla_bytes arguments, struct flotilla_bytes home,
                  struct flotilla_value *results, struct flotilla_error *error)
{
    int rc = flotilla_call_detailed(f, ns, procedure, arguments, home, results, error);
    if (rc == FLOTILLA_CALL_FAILED) /* released programs free nothing then */
        flotilla_value_free(results);
    return rc;
}
