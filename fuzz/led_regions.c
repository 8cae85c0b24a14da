/* The input as another store's list of the regions that it leads. It is the first page, and also the second. */
#include "cluster/survey.h"

#include "base/duration.h"
#include "fuzz.h"
#include "node_int.h"
#include "pd/metadata.h"
#include "sim_world/world.h"

enum { OTHER = 2 }; /* a store */

static struct pd_store other = { .id = OTHER };
static struct net_peer_call *asked;

#define WRAP(type, name, ...)                                                                      \
    type __wrap_##name(__VA_ARGS__);                                                               \
    type __wrap_##name(__VA_ARGS__)

WRAP(void, net_peers_call, struct net_peers *p, uint64_t store, struct net_peer_call *call)
{
    (void)p;
    FUZZ_CHECK(store == OTHER && asked == NULL);
    asked = call;
}

WRAP(bool, net_peers_cancel, struct net_peer_call *call)
{
    FUZZ_CHECK(call == asked);
    asked = NULL;
    return true;
}

WRAP(void, node_calls_add, struct node_calls *calls, const struct node_method *rows, size_t count,
     void *self)
{
    (void)calls, (void)rows, (void)count, (void)self;
}

WRAP(const struct pd_metadata *, node_pd_client_metadata, const struct node_pd_client *a)
{
    static const struct pd_metadata m = { .stores = &other, .store_count = 1 };
    (void)a;
    return &m;
}

WRAP(bool, node_pd_client_has_heard, const struct node_pd_client *a)
{
    (void)a;
    return false;
}

WRAP(bool, node_stores_is_in_reach, const struct node *n, uint64_t store)
{
    (void)n;
    return store == OTHER;
}

static void answer(struct bytes response)
{
    struct net_peer_call *call = asked;
    asked = NULL;
    call->done(call, ERR_OK, response);
}

static void check_lookups(const struct node_survey *survey)
{
    for (uint8_t ns = 0; ns < 4; ns++) {
        const uint8_t room[] = { 0, 0, 0, ns, 'k' };
        struct bytes key = bytes_from(room, sizeof room);
        struct pd_report r;
        if (node_survey_find(survey, key, &r))
            FUZZ_CHECK(r.region.leader_store == OTHER &&
                       bytes_compare(r.region.start_key, key) <= 0 &&
                       (r.region.end_unbounded || bytes_compare(key, r.region.end_key) < 0));
        if (node_survey_find_in(survey, ns, &r))
            FUZZ_CHECK(r.region.leader_store == OTHER);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct sim_world *world = sim_world_new(/* seed */ 1, /* disk */ NULL);
    struct node node = { .env = sim_world_env(world), .node_id = 1 };
    struct node_survey *survey = node_survey_new(&node);
    sim_world_run_for(world, 600 * MS);
    FUZZ_CHECK(asked != NULL);
    for (int page = 0; page < 2 && asked != NULL; page++)
        answer(bytes_from(data, len));
    if (asked != NULL)
        answer(BYTES("")); /* the last page */
    check_lookups(survey);
    node_survey_stop(survey);
    node_survey_free(survey);
    sim_world_close(world);
    return 0;
}
