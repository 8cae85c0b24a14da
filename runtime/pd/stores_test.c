/* Which heartbeats the PD leader accepts, and in which state policies see a store. */
#include "pd/stores.h"

#include "base/duration.h"
#include "base/test.h"

static struct pd_heartbeat heartbeat(uint64_t id, uint64_t incarnation, const char *address)
{
    struct pd_heartbeat b = { .store = { .id = id, .incarnation = incarnation } };
    snprintf(b.store.address, sizeof b.store.address, "%s", address);
    return b;
}

TEST(stores_d24_another_directory_with_a_known_id_is_refused)
{
    struct pd_stores t = { 0 };
    struct err e = { 0 };
    struct pd_heartbeat first = heartbeat(3, 111, "127.0.0.1:1"),
                        wiped = heartbeat(3, 222, "127.0.0.1:1");
    CHECK_OK(pd_stores_handle_heartbeat(&t, &first, SECOND, &e), e);
    CHECK_EQ(pd_stores_handle_heartbeat(&t, &wiped, SECOND, &e), ERR_ALREADY_EXISTS);
    CHECK_CONTAINS(e.msg, "store 3 is registered with another data directory");
    CHECK_CONTAINS(e.msg, "init --join");
    CHECK_EQ(pd_stores_find(&t, 3)->store.incarnation, 111);
    pd_stores_free(&t);
}

TEST(stores_a_changed_address_is_sent_to_all_stores)
{
    struct pd_stores t = { 0 };
    struct err e = { 0 };
    struct pd_heartbeat b = heartbeat(3, 111, "127.0.0.1:1");
    CHECK_OK(pd_stores_handle_heartbeat(&t, &b, SECOND, &e), e);
    pd_stores_find(&t, 3)->saved = true;
    /* a new version of the table sends the records to all stores, so a repeated heartbeat must not change the
     * version */
    uint64_t version = t.version;
    CHECK_OK(pd_stores_handle_heartbeat(&t, &b, SECOND, &e), e);
    CHECK_EQ(t.version, version);
    b = heartbeat(3, 111, "127.0.0.1:2");
    CHECK_OK(pd_stores_handle_heartbeat(&t, &b, SECOND, &e), e);
    CHECK(t.version > version);
    CHECK(!pd_stores_find(&t, 3)->saved);
    CHECK_STR(pd_stores_view(pd_stores_find(&t, 3), SECOND).address, "127.0.0.1:2");
    pd_stores_free(&t);
}

/* A store that the config file names is in the table before its first heartbeat. The first data directory that reports
 * with this store's id is accepted. Any other directory is refused from then on. */
TEST(stores_of_a_config_get_the_first_directory_that_joins)
{
    struct pd_stores t = { 0 };
    struct err e = { 0 };
    struct pd_heartbeat b = heartbeat(2, 5, "127.0.0.1:2");
    struct pd_store known = { .id = 2, .address = "127.0.0.1:2" };
    (void)pd_stores_add(&t, &known, SECOND);
    CHECK_OK(pd_stores_handle_heartbeat(&t, &b, SECOND, &e), e);
    CHECK_EQ(pd_stores_find(&t, 2)->store.incarnation, 5);
    b.store.incarnation = 6;
    CHECK_EQ(pd_stores_handle_heartbeat(&t, &b, SECOND, &e), ERR_ALREADY_EXISTS);
    pd_stores_free(&t);
}

TEST(stores_state_shows_desired_state_and_liveness)
{
    struct pd_stores t = { 0 };
    struct err e = { 0 };
    /* ids 9, 7, 5, 3, 1: each is inserted at the front. The loop ends when `id` wraps around */
    for (uint64_t id = 9; id < 10; id -= 2) {
        struct pd_heartbeat b = heartbeat(id, id, "a");
        b.store.desired_state = PD_STORE_REMOVED; /* the store cannot set its desired state */
        CHECK_OK(pd_stores_handle_heartbeat(&t, &b, SECOND, &e), e);
    }
    CHECK_EQ(t.count, 5);
    for (size_t i = 0; i < 5; i++)
        CHECK_EQ(t.items[i]->store.id, 2 * i + 1);
    /* liveness: the last heartbeat came at second 1 */
    struct pd_store_status *s = pd_stores_find(&t, 5);
    CHECK_STR(pd_stores_view(s, 5 * SECOND).state, "up");
    s->suspect = true; /* its clock is wrong: it gets no replicas and loses none */
    CHECK_STR(pd_stores_view(s, 5 * SECOND).state, "suspect");
    CHECK_STR(pd_stores_view(s, 12 * SECOND).state, "down");
    s->suspect = false;
    CHECK_EQ(pd_stores_view(s, 12 * SECOND).heartbeat_age_ms, 11000);
    /* a desired state shows once its row is saved */
    CHECK_OK(pd_stores_set_desired_state(&t, 5, PD_STORE_DRAINING, &e), e);
    CHECK_STR(pd_stores_view(s, 5 * SECOND).state, "up"); /* the desired state is not saved yet */
    s->saved = true;
    CHECK(pd_stores_mark_durable(&t));
    CHECK(!pd_stores_mark_durable(&t));
    CHECK_STR(pd_stores_view(s, 5 * SECOND).state, "draining");
    /* a drain can be undone, a removal cannot */
    CHECK_OK(pd_stores_set_desired_state(&t, 5, PD_STORE_SERVING, &e), e);
    CHECK_OK(pd_stores_set_desired_state(&t, 5, PD_STORE_REMOVED, &e), e);
    CHECK_EQ(pd_stores_set_desired_state(&t, 5, PD_STORE_SERVING, &e), ERR_FAILED_PRECONDITION);
    CHECK_EQ(pd_stores_set_desired_state(&t, 4, PD_STORE_SERVING, &e), ERR_NOT_FOUND);
    struct pd_heartbeat back = heartbeat(5, 5, "a");
    /* heartbeats are accepted until the removal is saved */
    CHECK_OK(pd_stores_handle_heartbeat(&t, &back, SECOND, &e), e);
    s->saved = true;
    CHECK(pd_stores_mark_durable(&t));
    CHECK_STR(pd_stores_view(s, 5 * SECOND).state, "removed");
    CHECK_EQ(pd_stores_handle_heartbeat(&t, &back, SECOND, &e), ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "was removed");
    pd_stores_free(&t);
}

TEST(stores_gateways_have_no_row_and_are_removed_when_silent)
{
    struct pd_stores t = { 0 };
    struct err e = { 0 };
    struct pd_heartbeat store = heartbeat(3, 111, "a"), gateway = heartbeat(7, 222, "b");
    gateway.store.gateway = true;
    CHECK_OK(pd_stores_handle_heartbeat(&t, &store, SECOND, &e), e);
    CHECK_OK(pd_stores_handle_heartbeat(&t, &gateway, SECOND, &e), e);
    CHECK(pd_stores_find(&t, 7)->saved); /* a gateway has no row, so there is nothing to save */
    CHECK_STR(pd_stores_view(pd_stores_find(&t, 7), SECOND).state, "gateway");
    CHECK_EQ(pd_stores_set_desired_state(&t, 7, PD_STORE_REMOVED, &e), ERR_FAILED_PRECONDITION);
    store.store.gateway = true; /* a store cannot become a gateway, because it may have replicas */
    CHECK_EQ(pd_stores_handle_heartbeat(&t, &store, SECOND, &e), ERR_FAILED_PRECONDITION);

    pd_stores_remove_silent_gateways(&t, 5 * SECOND);
    CHECK_EQ(t.count, 2);
    pd_stores_remove_silent_gateways(&t, 12 * SECOND);
    CHECK_EQ(t.count, 1); /* the gateway was removed; a store stays */
    CHECK(pd_stores_find(&t, 3) != NULL);
    /* a gateway may come back, and may become a store */
    CHECK_OK(pd_stores_handle_heartbeat(&t, &gateway, 13 * SECOND, &e), e);
    gateway.store.gateway = false;
    CHECK_OK(pd_stores_handle_heartbeat(&t, &gateway, 13 * SECOND, &e), e);
    CHECK(!pd_stores_find(&t, 7)->saved);
    pd_stores_free(&t);
}

/* A store that starts from an old copy of its data directory must be refused. To detect the copy, the PD leader
 * compares the start history in the heartbeat with the last start and the last synced log batch that the store has
 * reported before. A new PD leader knows only the last start, from the store's row. */
TEST(stores_d24_an_older_copy_is_refused)
{
    struct pd_stores t = { 0 }, next_leader = { 0 };
    struct pd_heartbeat heartbeat = { .store = { .id = 3, .incarnation = 5 }, .synced = 40 };
    struct err e = { 0 };
    storage_starts_add(&heartbeat.starts, /* id */ 11, /* began */ 0);
    CHECK_OK(pd_stores_handle_heartbeat(&t, &heartbeat, 0, &e), e);
    struct pd_heartbeat copy = heartbeat;
    heartbeat.synced = 90;
    CHECK_OK(pd_stores_handle_heartbeat(&t, &heartbeat, 0, &e), e);
    /* the copy starts after batch 41, but the store has already synced batch 90 */
    storage_starts_add(&copy.starts, /* id */ 12, /* began */ 41);
    CHECK_EQ(pd_stores_handle_heartbeat(&t, &copy, 0, &e), ERR_DATA_LOSS);
    CHECK_CONTAINS(e.msg, "store 3 runs on an older copy of its data directory");
    /* the real store restarts, and is accepted */
    storage_starts_add(&heartbeat.starts, /* id */ 13, /* began */ 95);
    CHECK_OK(pd_stores_handle_heartbeat(&t, &heartbeat, 0, &e), e);
    uint64_t version = t.version;
    CHECK_OK(pd_stores_handle_heartbeat(&t, &heartbeat, 0, &e), e);
    CHECK_EQ(t.version, version); /* the row is written once for each start */
    /* the next PD leader has only the row of the store, and can still tell the copy from the real store */
    struct buf row = { 0 };
    struct pd_store from_row;
    pd_store_put(&row, &pd_stores_find(&t, 3)->store);
    CHECK_OK(pd_store_read(buf_bytes(&row), &from_row, &e), e);
    (void)pd_stores_add(&next_leader, &from_row, 0);
    CHECK_EQ(pd_stores_handle_heartbeat(&next_leader, &copy, 0, &e), ERR_DATA_LOSS);
    CHECK_OK(pd_stores_handle_heartbeat(&next_leader, &heartbeat, 0, &e), e);
    buf_free(&row);
    pd_stores_free(&t);
    pd_stores_free(&next_leader);
}

TEST_MAIN()
