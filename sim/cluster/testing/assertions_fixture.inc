/* For the tests of assertions: signed assertions, requests to a single node, and their responses. */

#include "namespace_fixture.inc"

/* BUCKETS: number of shards of the namespace, as in "assertion:8" */
enum { NODES = 3, BUCKETS = 8 };

/* ---- Requests ----------------------------------------------------------------------------- */

/* Numbers of the fields of proto/assertpb.proto, one enum for each message. */
enum { APPEND_CONTEXT = 1, APPEND_NAMESPACE = 2, APPEND_RECORD = 3 }; /* AppendAssertionRequest */
enum { CONTEXT_HLC = 5 };                                             /* kv.Context */
enum { APPENDED_RESULT = 2 };                                         /* AppendAssertionResponse */
enum {
    RESULT_STATUS = 1,
    RESULT_HLC = 3,
    RESULT_SHARD = 4,
    RESULT_DUPLICATE = 5,
    RESULT_FAULT = 6
}; /* AssertionResult */
/* QueryAssertionsRequest */
enum {
    QUERY_NAMESPACE = 2,
    QUERY_ID = 3,
    QUERY_SUBJECT = 4,
    QUERY_PREDICATE = 5,
    QUERY_OLDEST_FIRST = 6,
    QUERY_LIMIT = 7,
    QUERY_AFTER = 9,
    QUERY_FIRST_SHARD = 10,
    QUERY_END_SHARD = 11,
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

/* Returns the record of a signed assertion with this subject and object, and the predicate "is". */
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

/* Returns the status of a response, without its message. */
static inline struct net_status status_of(struct bytes reply)
{
    struct net_status status = { 0 };
    struct pb_field f;
    CHECK(pb_next(&reply, &f) && f.number == 1 && net_status_read(f.bytes, &status) == ERR_OK);
    status.message = (struct bytes){ 0 };
    return status;
}

/* ---- Appending ---------------------------------------------------------------------------- */

struct appended {
    err_t rc; /* ERR_UNAVAILABLE: also if there was no response */
    uint32_t backoff_ms;
    uint64_t stamp;
    bool duplicate; /* the assertion was already stored */
    uint64_t fault; /* enum assertion_fault */
};

/* Makes a request with one record. `seen`: newest stamp that the author has read; 0: none. */
static inline struct buf append_request(const struct buf *record, uint64_t seen)
{
    struct buf message = { 0 };
    pb_append_head(&message, APPEND_CONTEXT, pb_u64_size(CONTEXT_HLC, seen));
    pb_append_u64(&message, CONTEXT_HLC, seen);
    pb_append_u64(&message, APPEND_NAMESPACE, NS);
    pb_append_item(&message, APPEND_RECORD, buf_bytes(record));
    return message;
}

/* Decodes the response to append_request(). */
static inline struct appended read_appended(struct bytes reply)
{
    /* the status of the whole request; the status of the record replaces it, if the response has one */
    struct net_status status = status_of(reply);
    struct appended ret = { 0 };
    struct pb_field f, g;
    while (pb_next(&reply, &f))
        while (f.number == APPENDED_RESULT && pb_next(&f.bytes, &g)) {
            if (g.number == RESULT_STATUS)
                CHECK_EQ(net_status_read(g.bytes, &status), ERR_OK);
            ret.stamp = g.number == RESULT_HLC ? g.value : ret.stamp;
            ret.duplicate = g.number == RESULT_DUPLICATE ? g.value != 0 : ret.duplicate;
            ret.fault = g.number == RESULT_FAULT ? g.value : ret.fault;
        }
    ret.rc = status.code;
    ret.backoff_ms = status.backoff_ms;
    CHECK((ret.rc == ERR_OK) == (ret.stamp != 0));
    return ret;
}

/* Submits an assertion to one node. `seen`: as for append_request(). */
static inline struct appended append(struct sim_cluster *c, unsigned node, const struct buf *record,
                                     uint64_t seen, uint64_t timeout)
{
    struct appended ret = { .rc = ERR_UNAVAILABLE };
    struct buf message = append_request(record, seen), reply = { 0 };
    if (send_request(c, node, NET_APPEND_ASSERTION, &message, timeout, &reply))
        ret = read_appended(buf_bytes(&reply));
    buf_free(&reply);
    return ret;
}

/* Returns how many assertions were accepted, according to the response. */
static inline unsigned count_accepted(const struct buf *reply)
{
    struct net_status status;
    struct pb_field f, g;
    unsigned accepted = 0;
    for (struct bytes in = buf_bytes(reply); pb_next(&in, &f);)
        for (struct bytes inner = f.number == APPENDED_RESULT ? f.bytes : (struct bytes){ 0 };
             pb_next(&inner, &g);)
            accepted += g.number == RESULT_STATUS && net_status_read(g.bytes, &status) == ERR_OK &&
                        status.code == ERR_OK;
    return accepted;
}

/* ---- Queries and shards ------------------------------------------------------------------- */

/* Counts the assertions about a subject, up to 1000. Sets `*newest` to the stamp of the newest one. */
static inline unsigned count_by_subject(struct sim_cluster *c, unsigned node, const char *subject,
                                        uint64_t *newest)
{
    struct buf message = { 0 }, reply = { 0 };
    struct pb_field f, g;
    unsigned n = 0;
    pb_append_u64(&message, QUERY_NAMESPACE, NS);
    pb_append_bytes(&message, QUERY_SUBJECT, BYTES(subject));
    pb_append_u64(&message, QUERY_LIMIT, 1000);
    CHECK(send_request(c, node, NET_QUERY_ASSERTIONS, &message, 20 * SECOND, &reply));
    for (struct bytes in = buf_bytes(&reply); pb_next(&in, &f);) {
        if (f.number != PAGE_ASSERTION)
            continue;
        /* the newest assertion comes first */
        for (struct bytes inner = f.bytes; n == 0 && pb_next(&inner, &g);)
            *newest = g.number == STORED_HLC ? g.value : *newest;
        n++;
    }
    buf_free(&reply);
    return n;
}

static inline unsigned leader_of_bucket(struct sim_cluster *c, uint16_t bucket)
{
    uint8_t key[6]; /* where the bucket begins: the namespace id, then the bucket number */
    struct region_info info;
    store_u32_be(key, NS);
    store_u16_be(key + 4, bucket);
    return leader_of(c, bytes_from(key, sizeof key), &info);
}

/* Finds a subject that hashes to shard `bucket`, writes it to `ret`, and returns `ret`. */
static inline const char *subject_in(uint16_t bucket, char ret[16])
{
    unsigned number = 0;
    do
        snprintf(ret, 16, "s%u", number++);
    while (slots_find((struct slots){ .buckets = BUCKETS }, BYTES(ret)) != bucket);
    return ret;
}

/* Splits the namespace into regions of `per_region` shards each. */
static inline void split_into_regions(struct sim_cluster *c, uint16_t per_region)
{
    for (uint16_t bucket = 0; bucket < BUCKETS; bucket += per_region)
        while (!split_at_bucket(c, bucket))
            sim_cluster_run(c, 100 * MS);
    sim_cluster_run(c, 3 * SECOND);
}

/* Transfers leaderships until shard 0 and the last shard have different leaders. The two shards must be in different
 * regions. */
static inline void separate_leaders(struct sim_cluster *c)
{
    struct prng prng;
    unsigned first, last;
    prng_seed(&prng, sim_cluster_config(c)->seed);
    while ((first = leader_of_bucket(c, 0)) == NO_NODE ||
           (last = leader_of_bucket(c, BUCKETS - 1)) == NO_NODE || first == last) {
        (void)change_any_region(c, replicas_transfer_leader, &prng);
        sim_cluster_run(c, 3 * SECOND); /* until all nodes have the new routes */
    }
}
