/* Assertions are submitted and queried while regions are split, merged and moved: every acknowledged one is found, and
 * found once. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "model/late_slots.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/method.h"
#include "net/status.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"
#include "storage/store.h"

#include "testing/assertions_fixture.inc"

enum {
    STORES = 4,
    ASSERTIONS = 1200,
    SUBJECTS = 40,
    PER_REQUEST = 4 /* number of assertions in a request */
};

/* The assertions of append_under_changes(), and what was done with them. */
struct load {
    struct sim_cluster *c;
    struct prng prng;
    unsigned sent; /* number of assertions that were submitted */
    /* Counts of events. `searches`: searches that all shards have answered. `duplicates`: how many times a response
     * said that an assertion was already stored. */
    unsigned splits, moves, searches, duplicates;
    struct submission *submissions;
    uint64_t stamps[ASSERTIONS]; /* 0: the assertion is not acknowledged */
    /* the assertions that the current search must find, and those that it has found */
    bool expected[ASSERTIONS], found[ASSERTIONS];
};

/* A request with PER_REQUEST assertions, from number `first` on. */
struct submission {
    struct submission *next;
    struct load *load;
    unsigned first;
};

static void print_subject(unsigned assertion, char ret[16])
{
    snprintf(ret, 16, "subject %u", assertion % SUBJECTS);
}

/* Called with the response to submit(): stores the stamps. An assertion that is submitted again must get the same stamp
 * again. */
static void submitted(void *user, struct bytes reply)
{
    const struct submission *s = user;
    struct load *l = s->load;
    struct net_status status = { 0 };
    struct pb_field f, g;
    unsigned i = s->first;
    while (pb_next(&reply, &f)) {
        uint64_t stamp = 0;
        if (f.number != APPENDED_RESULT)
            continue;
        for (struct bytes in = f.bytes; pb_next(&in, &g);) {
            if (g.number == RESULT_STATUS)
                CHECK_EQ(net_status_read(g.bytes, &status), ERR_OK);
            stamp = g.number == RESULT_HLC ? g.value : stamp;
            l->duplicates += g.number == RESULT_DUPLICATE;
        }
        if (status.code == ERR_OK) {
            CHECK(stamp != 0 && (l->stamps[i] == 0 || l->stamps[i] == stamp));
            l->stamps[i] = stamp;
        }
        i++;
    }
}

/* Submits the assertions from number `first` on to a node, without waiting for the response. */
static void submit(struct load *l, unsigned node, unsigned first)
{
    struct buf message = { 0 };
    char subject[16], object[16];
    if (!sim_cluster_is_up(l->c, node))
        return;
    struct submission *s = malloc(sizeof *s);
    CHECK(s != NULL);
    *s = (struct submission){ l->submissions, l, first };
    l->submissions = s;
    pb_append_u64(&message, APPEND_NAMESPACE, NS);
    for (unsigned i = first; i < first + PER_REQUEST; i++) {
        print_subject(i, subject);
        snprintf(object, sizeof object, "%u", i);
        struct buf a = sign(subject, object);
        pb_append_item(&message, APPEND_RECORD, buf_bytes(&a));
        buf_free(&a);
    }
    node_ask_assertions(sim_cluster_node(l->c, node), NET_APPEND_ASSERTION, &message, submitted, s);
}

/* Sends up to three requests with new assertions, to different nodes. Some of them also go to a second node at the same
 * time, and some old requests are sent again. */
static void submit_some(struct load *l, unsigned node)
{
    for (unsigned i = 0; i < 3 && l->sent < ASSERTIONS; i++, l->sent += PER_REQUEST) {
        unsigned old = (unsigned)prng_below(&l->prng, l->sent / PER_REQUEST + 1) * PER_REQUEST;
        submit(l, (node + i) % STORES, l->sent);
        if (prng_chance(&l->prng, 1, 3))
            submit(l, (node + i + 1) % STORES, l->sent);
        if (prng_chance(&l->prng, 1, 3))
            submit(l, (node + i + 2) % STORES, old);
    }
}

/* Checks an assertion in a page of the current search. The search must not have returned it before, and its stamp must
 * be the acknowledged one. Assertions come in the order of their stamps: `last_stamp` has the stamp of the previous one
 * (0: none), and is set to the stamp of this one. */
static void check_found(struct load *l, struct bytes in, bool oldest_first, uint64_t *last_stamp)
{
    struct assertion a = { 0 };
    struct pb_field f;
    uint64_t stamp = 0;
    while (pb_next(&in, &f)) {
        if (f.number == STORED_RECORD)
            CHECK_EQ(assertion_decode(f.bytes, &a), ASSERTION_NONE);
        stamp = f.number == STORED_HLC ? f.value : stamp;
    }
    /* the object of an assertion is its number */
    char object[16];
    snprintf(object, sizeof object, "%.*s", (int)a.object.len, (const char *)a.object.data);
    unsigned i = (unsigned)strtoul(object, NULL, 10);
    CHECK(i < ASSERTIONS && !l->found[i]);
    CHECK(l->stamps[i] == 0 || l->stamps[i] == stamp);
    CHECK(*last_stamp == 0 || (oldest_first ? stamp >= *last_stamp : stamp <= *last_stamp));
    l->found[i] = true;
    *last_stamp = stamp;
}

/* Requests the page that begins after the position `after`, and checks its assertions. Sets `after` to the end of the
 * page, or empties it after the last page. Returns false if a shard or the node did not answer. `last_stamp`: see
 * check_found(). */
static bool check_page(struct load *l, unsigned node, const char *subject, bool oldest_first,
                       unsigned limit, struct buf *after, uint64_t *last_stamp)
{
    struct buf message = { 0 }, reply = { 0 };
    struct net_status status;
    struct pb_field f;
    bool complete = true;
    pb_append_u64(&message, QUERY_NAMESPACE, NS);
    pb_append_bytes(&message, QUERY_SUBJECT, BYTES(subject));
    pb_append_bytes(&message, QUERY_PREDICATE, BYTES("is"));
    pb_append_u64(&message, QUERY_OLDEST_FIRST, oldest_first);
    pb_append_u64(&message, QUERY_LIMIT, limit);
    pb_append_bytes(&message, QUERY_AFTER, buf_bytes(after));
    buf_clear(after);
    if (!send_request(l->c, node, NET_QUERY_ASSERTIONS, &message, 20 * SECOND, &reply))
        return false;
    for (struct bytes in = buf_bytes(&reply); pb_next(&in, &f);) {
        if (f.number == PAGE_STATUS)
            complete = net_status_read(f.bytes, &status) == ERR_OK && status.code == ERR_OK;
        else if (f.number == PAGE_ASSERTION)
            check_found(l, f.bytes, oldest_first, last_stamp);
        else if (f.number == PAGE_NEXT)
            CHECK_EQ(buf_append(after, f.bytes), ERR_OK);
        else if (f.number == PAGE_MISSING) /* shards that did not answer */
            complete = false;
    }
    buf_free(&reply);
    return complete;
}

/* Searches all assertions or those of one subject, in pages of a random size. The search must find each matching
 * assertion that was acknowledged before it began. Returns false if a page was incomplete. */
static bool search(struct load *l, unsigned node)
{
    bool oldest_first = prng_chance(&l->prng, 1, 2), complete = true;
    /* the subject to search for; half of the values are SUBJECTS or more, which means all subjects */
    unsigned searched_subject = (unsigned)prng_below(&l->prng, 2 * SUBJECTS);
    unsigned limit = (unsigned)prng_range(&l->prng, searched_subject < SUBJECTS ? 1 : 20, 300);
    char subject[16] = "";
    struct buf after = { 0 };
    uint64_t last_stamp = 0;
    if (searched_subject < SUBJECTS)
        print_subject(searched_subject, subject);
    for (unsigned i = 0; i < ASSERTIONS; i++) {
        l->expected[i] =
            l->stamps[i] != 0 && (searched_subject >= SUBJECTS || i % SUBJECTS == searched_subject);
        l->found[i] = false;
    }
    do
        complete = check_page(l, node, subject, oldest_first, limit, &after, &last_stamp);
    while (complete && after.len > 0);
    for (unsigned i = 0; i < ASSERTIONS && complete; i++)
        CHECK(!l->expected[i] || l->found[i]);
    l->searches += complete;
    buf_free(&after);
    return complete;
}

/* Splits, merges or moves a random region, or transfers its leadership. Sometimes crashes a node or blocks a link. */
static void disturb(struct load *l, unsigned node, bool divides)
{
    static region_change *const changes[] = { replicas_merge, replicas_merge, replicas_step_move,
                                              replicas_transfer_leader };
    uint64_t which = prng_below(&l->prng, 8);
    uint8_t room[LATE_SLOTS_KEY_SIZE];
    if (which >= 4 && divides)
        l->splits += replicas_split_at(
            l->c, late_slots_start(NS, SLOTS_BITS_MAX,
                                   which < 6 ? (uint32_t)prng_range(&l->prng, 1, 127) : 1, room));
    else if (which >= 4)
        l->splits += split_at_bucket(l->c, (uint16_t)prng_below(&l->prng, BUCKETS));
    else if (change_any_region(l->c, changes[which], &l->prng))
        l->moves += changes[which] == replicas_step_move;
    if (prng_chance(&l->prng, 1, 14))
        sim_cluster_crash(l->c, node,
                          prng_chance(&l->prng, 1, 2) ? SIM_CRASH_RANDOM : SIM_CRASH_KILL, SECOND);
    if (prng_chance(&l->prng, 1, 14))
        sim_cluster_cut_link(l->c, node, (node + 1) % STORES);
    if (prng_chance(&l->prng, 1, 5))
        sim_cluster_restore_links(l->c);
}

static void load_free(struct load *l)
{
    sim_cluster_free(l->c);
    while (l->submissions != NULL) {
        struct submission *s = l->submissions;
        l->submissions = s->next;
        free(s);
    }
    free(l);
}

/* Submits and searches assertions while regions change and nodes fail. Then ends the faults, and searches again. */
static void append_under_changes(uint64_t seed, bool divides)
{
    struct load *l = calloc(1, sizeof *l);
    CHECK(l != NULL);
    l->c = start_cluster(seed, STORES, /* clients */ 1, divides ? "assertion:1" : "assertion:8");
    prng_seed(&l->prng, seed);
    while (l->sent < ASSERTIONS) {
        unsigned node = (unsigned)prng_below(&l->prng, STORES);
        disturb(l, node, divides);
        submit_some(l, node);
        sim_cluster_run(l->c, prng_below(&l->prng, 300) * MS);
        if (prng_chance(&l->prng, 1, 6))
            (void)search(l, (node + 1) % STORES);
    }
    /* the faults end: now every search must be complete */
    sim_cluster_restore_links(l->c);
    sim_cluster_restart_soon(l->c);
    sim_cluster_run(l->c, 20 * SECOND);
    wait_until_equal(l->c);
    for (unsigned i = 0; i < 2 * STORES; i++)
        CHECK(search(l, i % STORES));
    /* enough has happened in this run */
    CHECK(l->splits > 3 && l->moves > 0 && l->duplicates > 0 && l->searches > 2 * STORES);
    load_free(l);
}

/* Assertions are submitted to several nodes at once while regions change and nodes fail. Each has one stamp, and
 * searches find all that were acknowledged. */
TEST(assertions_are_found_once_while_regions_change)
{
    for (uint64_t seed = 30; seed < 33; seed++)
        append_under_changes(seed, /* divides */ false);
}

TEST(assertions_are_found_once_while_a_shard_without_slots_is_divided_and_merged)
{
    append_under_changes(/* seed */ 40, /* divides */ true);
}

TEST_MAIN()
