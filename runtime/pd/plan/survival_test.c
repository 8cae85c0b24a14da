/* Stores that lack labels. spec/sim/counts_spec.lua has the other cases: simulated stores always name a host. */
#include "pd/survival.h"

#include "base/test.h"

/* Returns what a region survives that has a voter on each of three stores. `host`: that of the first one. */
static enum pd_loss survives(const char *const zones[3], const char *host)
{
    struct pd_label labels[3][2];
    struct pd_store_view stores[3];
    struct pd_peer_view peers[3];
    for (size_t i = 0; i < 3; i++) {
        labels[i][0] = (struct pd_label){ "zone", zones[i] };
        labels[i][1] = (struct pd_label){ "host", host };
        stores[i] = (struct pd_store_view){ .id = i + 1,
                                            .state = "up",
                                            .labels = labels[i],
                                            .label_count = i == 0 && host != NULL ? 2 : 1 };
        peers[i] = (struct pd_peer_view){ .store = i + 1 };
    }
    struct pd_survival *survival =
        pd_survival_new(&(struct pd_view){ .stores = stores, .store_count = 3 });
    enum pd_loss loss =
        pd_survival_of(survival, &(struct pd_region_view){ .peers = peers, .peer_count = 3 });
    pd_survival_free(survival);
    return loss;
}

TEST(stores_of_a_zone_that_name_no_host_count_as_one_host)
{
    const char *const two[] = { "a", "a", "b" }, *const three[] = { "a", "b", "c" };
    CHECK_EQ(survives(two, /* host */ NULL), PD_LOSS_STORE);
    CHECK_EQ(survives(three, /* host */ NULL), PD_LOSS_ZONE);
    CHECK_EQ(survives(two, /* host */ "a"), PD_LOSS_HOST);
}

TEST_MAIN()
