/* For the tests of assertions: a request to a single node, and signed assertions. */

#include "namespace_fixture.inc"

/* BUCKETS: number of shards of the namespace, as in "assertion:8" */
enum { NODES = 3, BUCKETS = 8 };

/* ---- Requests ----------------------------------------------------------------------------- */

/* Numbers of the fields of proto/assertpb.proto, one enum for each message. */
enum { APPEND_CONTEXT = 1, APPEND_NAMESPACE = 2, APPEND_RECORD = 3 }; /* AppendAssertionRequest */
enum { CONTEXT_HLC = 5 };                                             /* kv.Context */
enum { APPENDED_RESULT = 2 };                                         /* AppendAssertionResponse */
enum { RESULT_STATUS = 1, RESULT_HLC = 3, RESULT_DUPLICATE = 5 };     /* AssertionResult */
/* QueryAssertionsRequest */
enum {
    QUERY_NAMESPACE = 2,
    QUERY_ID = 3,
    QUERY_SUBJECT = 4,
    QUERY_PREDICATE = 5,
    QUERY_OLDEST_FIRST = 6,
    QUERY_LIMIT = 7,
    QUERY_AFTER = 9,
};
/* QueryAssertionsResponse */
enum { PAGE_STATUS = 1, PAGE_ASSERTION = 2, PAGE_MORE = 3, PAGE_NEXT = 4, PAGE_MISSING = 6 };
enum { STORED_RECORD = 1, STORED_HLC = 2 }; /* StoredAssertion */

struct request {
    bool done;
    struct buf reply;
};

static inline void on_response(void *user, struct bytes reply)
{
    struct request *request = user;
    request->done = true;
    CHECK_EQ(buf_append(&request->reply, reply), ERR_OK);
}

/* Sends a request to a node and waits for its response. Returns false if the node is down, or does not respond within
 * `timeout`. After a timeout the request is not freed, because the node may still respond. */
static inline bool send_request(struct sim_cluster *c, unsigned node, uint16_t method,
                                struct buf *message, uint64_t timeout, struct buf *reply)
{
    struct request *request = calloc(1, sizeof *request);
    CHECK(request != NULL);
    if (!sim_cluster_is_up(c, node)) {
        buf_free(message);
        free(request);
        return false;
    }
    node_ask_assertions(sim_cluster_node(c, node), method, message, on_response, request);
    for (uint64_t waited = 0; waited < timeout && !request->done; waited += MS)
        sim_cluster_run(c, MS);
    if (!request->done)
        return false; /* the node has stopped or is too slow */
    *reply = buf_take(&request->reply);
    free(request);
    return true;
}

/* Returns the signed assertion that `subject` is `object`. */
static inline struct buf sign(const char *subject, const char *object)
{
    static const uint8_t seed[SIGN_SEED_SIZE] = { 9 };
    struct sign_key key;
    struct buf record = { 0 };
    struct assertion a = { .valid_from_ms = ASSERTION_ANYTIME,
                           .subject = BYTES(subject),
                           .predicate = BYTES("is"),
                           .object = BYTES(object),
                           .payload = BYTES(""),
                           .supersedes = BYTES("") };
    sign_key_make(&key, seed);
    CHECK_EQ(assertion_sign(&a, &key, &record), ASSERTION_NONE);
    return record;
}
