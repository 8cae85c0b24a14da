/* Signed assertions in a simulated cluster whose regions are split, moved and merged while nodes fail. A query must
 * return all assertions that were acknowledged before it began, each once, ordered by stamp. It may leave out the
 * assertions of a shard (a hash bucket of subjects) only if its response reports this shard as missing. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/codec.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/method.h"
#include "net/status.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

#include "testing/namespace_fixture.inc"

/* AT_ONCE: assertions in one request; CALLS: requests between two queries */
enum { NODES = 4, BUCKETS = 16, ASSERTIONS = 2000, SUBJECTS = 50, AT_ONCE = 10, CALLS = 4 };

/* An assertion that was submitted, perhaps several times. */
struct submission {
    uint64_t stamp;  /* 0: not acknowledged yet */
    uint64_t seen;   /* the stamp that the current query has returned for it; 0: none yet */
    uint16_t bucket; /* its shard */
    bool expected;   /* the query must return this assertion or report its shard as missing */
};

/* A request to a node. A crashed node never answers, and a slow node may answer when nobody waits any more. So requests
 * are freed only at the end of the run. */
struct call {
    struct call *next;    /* next one in run.appends */
    struct call *earlier; /* next one in run.calls */
    unsigned from;        /* for a request in run.appends: number of its first assertion */
    uint64_t sent_at;     /* when it was sent */
    bool done;
    struct buf reply;
};

struct run {
    struct sim_cluster *c;
    struct prng prng;
    struct submission submissions[ASSERTIONS];
    /* `appends`: requests that submit assertions, and whose results are not handled yet; `calls`: all requests */
    struct call *appends, *calls;
    /* `sent`: number of submitted assertions. A query is incomplete if it has reported a shard as missing. */
    unsigned sent, splits, moves, complete_queries, incomplete_queries;
};

/* Tries one random change of a random region: a split, a merge, a step of a move, or a leader transfer. */
static void change_a_region(struct run *r)
{
    static region_change *const changes[] = { replicas_merge, replicas_step_move,
                                              replicas_step_move, replicas_transfer_leader };
    uint64_t which = prng_below(&r->prng, 8);
    if (which >= 4) { /* half of the changes are splits */
        r->splits += split_at_bucket(r->c, (uint16_t)prng_below(&r->prng, BUCKETS));
        return;
    }
    if (change_any_region(r->c, changes[which], &r->prng))
        r->moves += changes[which] == replicas_step_move;
}

/* ---- Assertions ----------------------------------------------------------------------------- */

static void subject_of(unsigned number, char text[16])
{
    snprintf(text, 16, "subject:%u", number % SUBJECTS);
}

/* Signs the assertion with this number, and adds it to a request. */
static void add_record(struct buf *message, unsigned number)
{
    static const uint8_t seed[SIGN_SEED_SIZE] = { 9 };
    struct sign_key key;
    struct buf record = { 0 };
    char subject[16], object[16];
    subject_of(number, subject);
    snprintf(object, sizeof object, "%u", number);
    /* the object is the number, by which check_found() recognises the assertion */
    struct assertion a = { .valid_from_ms = ASSERTION_ANYTIME,
                           .subject = BYTES(subject),
                           .predicate = BYTES("is"),
                           .object = BYTES(object),
                           .payload = BYTES(""),
                           .supersedes = BYTES("") };
    sign_key_make(&key, seed);
    CHECK_EQ(assertion_sign(&a, &key, &record), ASSERTION_NONE);
    pb_append_item(message, /* records */ 3, buf_bytes(&record));
    buf_free(&record);
}

static void on_response(void *user, struct bytes reply)
{
    struct call *call = user;
    call->done = true;
    CHECK_EQ(buf_append(&call->reply, reply), ERR_OK);
}

/* Sends a request to a node, and takes ownership of `message`. The returned call gets the response. If the node is
 * down, none arrives. */
static struct call *ask(struct run *r, unsigned node, uint16_t method, struct buf *message)
{
    struct call *call = calloc(1, sizeof *call);
    CHECK(call != NULL);
    call->sent_at = sim_cluster_now(r->c);
    call->earlier = r->calls;
    r->calls = call;
    if (sim_cluster_is_up(r->c, node))
        node_ask_assertions(sim_cluster_node(r->c, node), method, message, on_response, call);
    else
        buf_free(message);
    return call;
}

/* Submits AT_ONCE assertions, from number `from` on, to a random node. The node may fail before it answers. */
static void submit(struct run *r, unsigned from)
{
    struct buf message = { 0 };
    pb_append_u64(&message, /* namespace_id */ 2, NS);
    for (unsigned i = from; i < from + AT_ONCE; i++)
        add_record(&message, i);
    struct call *call =
        ask(r, (unsigned)prng_below(&r->prng, NODES), NET_APPEND_ASSERTION, &message);
    call->from = from;
    call->next = r->appends;
    r->appends = call;
}

/* Reads the result for one submitted assertion. If it was acknowledged, records its stamp and its shard. */
static void record_result(struct run *r, unsigned number, struct bytes in)
{
    struct submission *s = &r->submissions[number];
    struct net_status status = { .code = ERR_INTERNAL };
    struct pb_field f;
    uint64_t stamp = 0, shard = 0;
    /* fields of an AssertionResult: status 1, hlc 3, shard 4 */
    while (pb_next(&in, &f)) {
        if (f.number == 1)
            CHECK_EQ(net_status_read(f.bytes, &status), ERR_OK);
        stamp = f.number == 3 ? f.value : stamp;
        shard = f.number == 4 ? f.value : shard;
    }
    if (status.code != ERR_OK)
        return;
    CHECK(stamp != 0 && (s->stamp == 0 || s->stamp == stamp));
    s->stamp = stamp;
    s->bucket = (uint16_t)shard;
}

/* Handles the responses that have arrived. A request without a response for 12 seconds has failed. If an assertion was
 * not acknowledged, submits all assertions of its request again. Returns how many requests have no response yet. */
static unsigned handle_responses(struct run *r)
{
    struct call **at = &r->appends;
    unsigned unanswered = 0;
    while (*at != NULL) {
        struct call *call = *at;
        struct pb_field f;
        unsigned number = call->from;
        bool incomplete = false; /* some of its assertions are not acknowledged */
        if (!call->done && sim_cluster_now(r->c) - call->sent_at < 12 * SECOND) {
            at = &call->next;
            unanswered++;
            continue;
        }
        for (struct bytes in = buf_bytes(&call->reply); pb_next(&in, &f);)
            if (f.number == 2) /* `results`: one for each assertion, in order */
                record_result(r, number++, f.bytes);
        for (unsigned i = call->from; i < call->from + AT_ONCE; i++)
            incomplete = incomplete || r->submissions[i].stamp == 0;
        *at = call->next;
        if (incomplete) {
            submit(r, call->from);
            unanswered++;
        }
    }
    return unanswered;
}

/* ---- Queries -------------------------------------------------------------------------------- */

/* What the pages of a query have returned so far. */
struct query_progress {
    struct buf after;      /* where the next page begins */
    bool missing[BUCKETS]; /* shards that the responses named as missing */
    bool more;             /* there is a next page */
    uint64_t stamp;        /* of the last assertion; 0: none yet */
};

/* Checks an assertion that a query has returned: its stamp must be right, and the query must not have returned it
 * before. `oldest_first`: stamps ascend in this query; otherwise they descend. */
static void check_found(struct run *r, struct query_progress *progress, bool oldest_first,
                        struct bytes in)
{
    struct assertion a = { 0 };
    struct pb_field f;
    uint64_t stamp = 0;
    /* fields of a StoredAssertion: record 1, hlc 2 */
    while (pb_next(&in, &f)) {
        if (f.number == 1)
            CHECK_EQ(assertion_decode(f.bytes, &a), ASSERTION_NONE);
        stamp = f.number == 2 ? f.value : stamp;
    }
    char text[16] = ""; /* the object, which is the number of the assertion */
    CHECK(a.object.len < sizeof text);
    memcpy(text, a.object.data, a.object.len);
    struct submission *s = &r->submissions[strtoul(text, NULL, 10)];
    CHECK_EQ(s->seen, 0); /* each is found once */
    CHECK(s->stamp == 0 || s->stamp == stamp);
    CHECK(progress->stamp == 0 ||
          (oldest_first ? stamp >= progress->stamp : stamp <= progress->stamp));
    s->seen = progress->stamp = stamp;
}

/* Reads the response to a query: checks its assertions, and records where the next page begins and which shards are
 * missing. */
static void read_page(struct run *r, struct query_progress *progress, bool oldest_first,
                      struct bytes in)
{
    struct net_status status = { .code = ERR_INTERNAL };
    struct pb_field f;
    uint64_t shard;
    progress->more = false;
    /* fields of a QueryAssertionsResponse: status 1, assertions 2, more 3, next 4, missing 6 */
    while (pb_next(&in, &f)) {
        if (f.number == 1)
            CHECK_EQ(net_status_read(f.bytes, &status), ERR_OK);
        else if (f.number == 2)
            check_found(r, progress, oldest_first, f.bytes);
        else if (f.number == 3)
            progress->more = f.value != 0;
        else if (f.number == 4) {
            buf_clear(&progress->after);
            CHECK_EQ(buf_append(&progress->after, f.bytes), ERR_OK);
        } else if (f.number == 6)
            while (take_varint(&f.bytes, &shard))
                progress->missing[shard] = true;
    }
    if (status.code != ERR_OK) { /* no shard has answered */
        memset(progress->missing, true, sizeof progress->missing);
        progress->more = false;
    }
}

/* Runs a query, reads all its pages, and checks that it returns all expected assertions. If `subject` is SUBJECTS, the
 * query has no subject, only a predicate, and so it covers all shards. */
static void check_query(struct run *r, unsigned node, unsigned subject, bool oldest_first,
                        unsigned limit)
{
    struct query_progress progress = { .more = true };
    char subject_text[16] = "";
    bool complete = true;
    if (subject < SUBJECTS)
        subject_of(subject, subject_text);
    for (unsigned i = 0; i < r->sent; i++) {
        r->submissions[i].expected =
            r->submissions[i].stamp != 0 && (subject == SUBJECTS || i % SUBJECTS == subject);
        r->submissions[i].seen = 0;
    }
    while (progress.more) {
        struct buf message = { 0 };
        /* fields of a QueryAssertionsRequest: namespace_id 2, subject 4, predicate 5, oldest_first 6, limit 7, after
         * 9 */
        pb_append_u64(&message, 2, NS);
        pb_append_bytes(&message, 4, BYTES(subject_text));
        pb_append_bytes(&message, 5, BYTES("is"));
        pb_append_u64(&message, 6, oldest_first);
        pb_append_u64(&message, 7, limit);
        pb_append_bytes(&message, 9, buf_bytes(&progress.after));
        struct call *call = ask(r, node, NET_QUERY_ASSERTIONS, &message);
        while (!call->done && sim_cluster_now(r->c) - call->sent_at < 12 * SECOND)
            sim_cluster_run(r->c, MS);
        if (!call->done) { /* the node has failed */
            buf_free(&progress.after);
            return;
        }
        read_page(r, &progress, oldest_first, buf_bytes(&call->reply));
    }
    for (unsigned i = 0; i < BUCKETS; i++)
        complete = complete && !progress.missing[i];
    for (unsigned i = 0; i < r->sent; i++)
        CHECK(!r->submissions[i].expected || r->submissions[i].seen != 0 ||
              progress.missing[r->submissions[i].bucket]);
    r->complete_queries += complete;
    r->incomplete_queries += !complete;
    buf_free(&progress.after);
}

/* ---- Under faults --------------------------------------------------------------------------- */

/* Submits assertions and sends queries while regions change and nodes crash. */
static void query_under_changes(uint64_t seed)
{
    struct run *r = calloc(1, sizeof *r);
    CHECK(r != NULL);
    r->c = start_cluster(seed, NODES, /* clients */ 1, "assertion:16");
    prng_seed(&r->prng, seed);
    while (r->sent < ASSERTIONS) {
        unsigned node = (unsigned)prng_below(&r->prng, NODES);
        change_a_region(r);
        if (prng_chance(&r->prng, 1, 20))
            sim_cluster_crash(r->c, node, SIM_CRASH_KILL, SECOND);
        for (unsigned i = 0; i < CALLS && r->sent < ASSERTIONS; i++, r->sent += AT_ONCE)
            submit(r, r->sent);
        for (unsigned i = 0; i < 50; i++) {
            sim_cluster_run(r->c, 10 * MS);
            (void)handle_responses(r);
        }
        /* SUBJECTS: a query over all subjects */
        unsigned subject =
            prng_chance(&r->prng, 1, 2) ? SUBJECTS : (unsigned)prng_below(&r->prng, SUBJECTS);
        check_query(r, (node + 1) % NODES, subject, prng_chance(&r->prng, 1, 2),
                    (unsigned)prng_range(&r->prng, 1, 1 + r->sent / 4));
    }
    sim_cluster_restart_soon(r->c);
    while (handle_responses(r) > 0)
        sim_cluster_run(r->c, 10 * MS);
    /* without crashes and changes, no query may miss a shard */
    unsigned incomplete_before = r->incomplete_queries;
    sim_cluster_run(r->c, 20 * SECOND);
    for (unsigned i = 0; i < NODES; i++)
        check_query(r, i, SUBJECTS, /* oldest_first */ false, /* limit */ 300);
    CHECK_EQ(r->incomplete_queries, incomplete_before);
    CHECK(r->splits > 3 && r->moves > 0 && r->complete_queries > 10);
    sim_cluster_free(r->c);
    while (r->calls != NULL) {
        struct call *call = r->calls;
        r->calls = call->earlier;
        buf_free(&call->reply);
        free(call);
    }
    free(r);
}

TEST(queries_have_all_acknowledged_assertions_while_regions_change)
{
    for (uint64_t seed = 20; seed < 22; seed++)
        query_under_changes(seed);
}

TEST_MAIN()
