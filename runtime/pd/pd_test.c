/* Tests of a PD leader with simulated stores that carry out its operators (fixture.inc). Moves and repairs come to an
 * end although PD leaders change and stores fail. */
#include "testing/fixture_change.inc"

#include "pd_int.h"

/* ---- The cluster as the PD leader knows it ------------------------------------------------ */

/* Gateways send heartbeats with ids that were never allocated: the next free id, and a huge one. The allocator must
 * skip the first, and must not jump past the second. */
TEST(pd_gateways_use_up_no_ids_but_their_own)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 3);
    struct fixture_store gateway = { .store = { .incarnation = 1, .gateway = true } };
    struct err e = { 0 };
    uint64_t first, second;
    fixture_run(f, 2 * SECOND);
    CHECK_OK(pd_allocate_store_id(f->pd, STORAGE_VERSION, &first, &e), e);
    CHECK_OK(pd_metadata_open(&gateway.metadata, f->env, &e), e);
    gateway.store.id = first + 1;
    CHECK_OK(fixture_heartbeat(f, &gateway, &e), e);
    gateway.store.id = UINT64_C(1) << 61;
    CHECK_OK(fixture_heartbeat(f, &gateway, &e), e);
    fixture_run(f, SECOND);
    CHECK_OK(pd_allocate_store_id(f->pd, STORAGE_VERSION, &second, &e), e);
    CHECK_EQ(second, first + 2);
    pd_metadata_close(&gateway.metadata);
    fixture_free(f);
}

TEST(pd_stores_and_regions_are_durable_and_in_one_catalog)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 3);
    struct catalog catalog = { .store = &f->rows };
    struct catalog_snapshot s;
    struct err e = { 0 };
    fixture_run(f, 2 * SECOND);
    CHECK_EQ(count_rows(f, PD_ROW_STORE), 3);
    CHECK_EQ(count_rows(f, PD_ROW_REGION), 1);
    split(f, FIRST_REGION, "0000m");
    split(f, FIRST_REGION, "0000c");
    CHECK_EQ(count_rows(f, PD_ROW_REGION), 3);
    CHECK_OK(catalog_snapshot(&catalog, &s, &e), e);
    CHECK_EQ(s.routes.count, 3);
    CHECK_BYTES(s.routes.items[1].start, BYTES("0000c"));
    CHECK_BYTES(s.routes.items[1].end, BYTES("0000m"));
    CHECK_EQ(s.routes.items[1].group_id, s.routes.items[1].id);
    uint64_t version = s.identity.version, later_version;
    catalog_snapshot_free(&s);
    fixture_run(f, 10 * SECOND); /* without changes nothing is saved */
    CHECK_OK(catalog_version(&catalog, &later_version, &e), e);
    CHECK_EQ(later_version, version);
    struct pd_stats before, after;
    pd_stats(f->pd, &before);
    fixture_run(f, 10 * SECOND);
    pd_stats(f->pd, &after);
    CHECK_EQ(before.saves, after.saves);
    CHECK(after.heartbeats > before.heartbeats);
    fixture_free(f);
}

/* Returns the state of the region's route in the catalog. ROUTE_MIGRATING_TARGET, which the PD never sets, means that
 * the catalog has no route for the region. */
static enum route_state route_state_of(struct fixture *f, uint64_t region)
{
    struct catalog catalog = { .store = &f->rows };
    struct catalog_snapshot s;
    struct err e = { 0 };
    enum route_state state = ROUTE_MIGRATING_TARGET;
    CHECK_OK(catalog_snapshot(&catalog, &s, &e), e);
    for (size_t i = 0; i < s.routes.count; i++)
        if (s.routes.items[i].id == region)
            state = s.routes.items[i].state;
    catalog_snapshot_free(&s);
    return state;
}

/* A fenced region refuses writes by itself. The state of its route only shows people that it is fenced. */
TEST(pd_a_region_that_is_being_merged_has_a_fenced_route)
{
    struct fixture *f = fixture_new(/* seed */ 7, /* stores */ 3);
    fixture_run(f, 2 * SECOND);
    split(f, FIRST_REGION, "0000m");
    uint64_t right = f->regions[1].view.id;
    struct pd_region_view *v = &fixture_region(f, right)->view;
    v->fenced = true, v->version++;
    fixture_run(f, SECOND);
    CHECK_EQ(route_state_of(f, FIRST_REGION), ROUTE_ACTIVE);
    CHECK_EQ(route_state_of(f, right), ROUTE_WRITE_FENCED);
    /* the region's saved row lacks the fence: the next PD leader learns of it from a report */
    fixture_stop(f);
    fixture_start(f);
    fixture_run(f, 2 * SECOND);
    CHECK_EQ(route_state_of(f, right), ROUTE_WRITE_FENCED);
    v->fenced = false, v->version++; /* the merge was given up */
    fixture_run(f, SECOND);
    CHECK_EQ(route_state_of(f, right), ROUTE_ACTIVE);
    fixture_free(f);
}

/* Every store gets the newest catalog, by deltas or by a snapshot, also after a change of the PD leader. */
static void check_catalog_reaches_stores(uint32_t part_bytes)
{
    struct fixture *f = fixture_new(/* seed */ 2, /* stores */ 4);
    char key[8];
    fixture_stop(f);
    f->config.part_bytes = part_bytes;
    fixture_start(f);
    f->lost_of_ten = 3; /* 30% of the heartbeat responses are lost */
    fixture_run(f, 2 * SECOND);
    for (int i = 0; i < 30; i++) {
        /* descending keys, so that each one is still in the first region */
        snprintf(key, sizeof key, "0000%02d", 90 - i * 2);
        /* store 4 is away until the journal no longer has the deltas that it needs */
        f->stores[3].up = i < 5 || i > 20;
        if (i % 7 == 6) { /* now and then the PD leader changes */
            fixture_stop(f);
            fixture_start(f);
            fixture_run(f, 2 * SECOND);
        }
        split(f, FIRST_REGION, key);
    }
    f->lost_of_ten = 0;
    fixture_run(f, 3 * SECOND);
    for (size_t i = 0; i < f->store_count; i++) {
        const struct pd_metadata *metadata = &f->stores[i].metadata;
        CHECK_EQ(pd_metadata_cursor(metadata).catalog.version,
                 pd_metadata_cursor(&f->stores[0].metadata).catalog.version);
        CHECK_EQ(metadata->store_count, 4);
        CHECK_STR(pd_metadata_find_store(metadata, 2)->address, "127.0.0.1:7002");
        for (size_t k = 0; k < f->region_count; k++) {
            const struct pd_region_view *v = &f->regions[k].view;
            struct pd_region_location location;
            struct pd_report region;
            struct err e = { 0 };
            CHECK(pd_metadata_locate(metadata, v->start_key, &location));
            CHECK_EQ(location.id, v->id);
            CHECK_EQ(location.leader_store, v->leader_store);
            CHECK_OK(pd_report_read_region(location.region, &region, &e), e);
            CHECK_EQ(region.region.version, v->version);
        }
    }
    fixture_free(f);
}

TEST(pd_stores_follow_the_catalog)
{
    check_catalog_reaches_stores(0); /* parts of the default size */
}

TEST(pd_sends_a_long_catalog_in_parts)
{
    check_catalog_reaches_stores(100); /* parts of 100 bytes; a route has some 50 bytes */
}

/* A pd_config.align_split that cuts a split key to six bytes: the four of the namespace id, and two more. */
static void align_to_six_bytes(void *user, struct bytes region_start, struct buf *key)
{
    (void)user, (void)region_start;
    key->len = 6;
}

/* A proposed split key is aligned first, here cut to six bytes. So rows with the same first six bytes stay in one
 * region. A split is refused if its aligned key is the region's start key. */
TEST(pd_splits_where_a_region_may_be_split)
{
    struct fixture *f = fixture_new(/* seed */ 3, /* stores */ 3);
    fixture_stop(f);
    f->config.align_split = align_to_six_bytes;
    fixture_start(f);
    fixture_run(f, 2 * SECOND);
    split(f, FIRST_REGION, "nnnnbbsubject");
    bool found = false;
    for (size_t i = 0; i < f->region_count; i++)
        found = found || bytes_equal(f->regions[i].view.start_key, BYTES("nnnnbb"));
    CHECK(found);
    struct pd_region_view right;
    struct err e = { 0 };
    CHECK(pd_find_region_by_key(f->pd, BYTES("nnnnbbsubject"), &right));
    struct pd_proposal p = proposal(f, right.id, PD_SPLIT, NO_STORE, NO_STORE);
    CHECK_EQ(buf_append(&p.split_key, BYTES("nnnnbbother")), ERR_OK);
    CHECK_EQ(pd_propose(f->pd, &p, "test", &e), ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(e.msg, "cannot be divided");
    buf_free(&p.split_key);
    /* Policies do not see a middle key at which the region cannot be split. */
    fixture_region(f, right.id)->view.middle_key = BYTES("nnnnbbother");
    fixture_run(f, 3 * SECOND);
    CHECK(pd_find_region(f->pd, right.id, &right));
    CHECK_EQ(right.middle_key.len, 0);
    fixture_free(f);
}

/* ---- Operators and directives ------------------------------------------------------------- */

TEST(pd_a_replica_moves_in_steps)
{
    struct fixture *f = fixture_new(/* seed */ 3, /* stores */ 4);
    fixture_run(f, 2 * SECOND);
    propose_move(f, FIRST_REGION, /* from */ 1, /* to */ 4); /* store 1 leads */
    wait_until_on_stores(f, FIRST_REGION, 2, 3, 4);
    CHECK(fixture_region(f, FIRST_REGION)->view.leader_store != 1);
    fixture_run(f, 2 * SECOND);
    CHECK_EQ(count_rows(f, PD_ROW_DIRECTIVE), 0);
    struct pd_region_view v;
    CHECK(pd_find_region(f->pd, FIRST_REGION, &v));
    CHECK(v.from == 0 && v.to == 0 && !v.busy);
    /* The decisions have the proposals and their results. */
    unsigned steps = 0;
    for (unsigned back = 0; pd_decision(f->pd, back) != NULL; back++) {
        const struct pd_decision *d = pd_decision(f->pd, back);
        for (unsigned i = 0; i < d->count; i++) {
            CHECK_EQ(d->proposals[i].rc, ERR_OK);
            CHECK(strncmp(d->proposals[i].result, "done after ", 11) == 0);
            if (d->proposals[i].kind == PD_MOVE)
                CHECK_STR(d->by, "test");
            steps += d->proposals[i].kind != PD_MOVE;
        }
    }
    CHECK_EQ(steps, 4); /* transfer, add, swap, remove */
    fixture_free(f);
}

/* Returns the newest decision that begins with a move. */
static const struct pd_decision *newest_move(struct fixture *f)
{
    unsigned back = 0;
    const struct pd_decision *d;
    while ((d = pd_decision(f->pd, back)) != NULL &&
           (d->count == 0 || d->proposals[0].kind != PD_MOVE))
        back++;
    CHECK(d != NULL);
    return d;
}

TEST(pd_records_why_a_directive_was_given_up)
{
    struct fixture *f = fixture_new(/* seed */ 4, /* stores */ 4);
    struct err e = { 0 };
    fixture_run(f, 2 * SECOND);
    f->stores[3].up = false;
    /* the PD leader has not noticed yet that store 4 is down */
    propose_move(f, FIRST_REGION, /* from */ 1, /* to */ 4);
    CHECK_STR(newest_move(f)->proposals[0].result, "");
    fixture_run(f, 3 * SECOND);
    struct pd_proposal p = proposal(f, FIRST_REGION, PD_CANCEL, NO_STORE, NO_STORE);
    CHECK_OK(pd_propose(f->pd, &p, "test", &e), e);
    CHECK(strncmp(newest_move(f)->proposals[0].result, "given up after 3.", 17) == 0);
    CHECK(strstr(newest_move(f)->proposals[0].result, " s: test") != NULL);
    fixture_free(f);
}

/* The PD leader transfers its own leadership of region 1, which ends its session. The decision still gets a result. */
TEST(pd_records_that_it_has_handed_over_the_leadership)
{
    struct fixture *f = fixture_new(/* seed */ 7, /* stores */ 3);
    struct err e = { 0 };
    fixture_run(f, 2 * SECOND);
    split(f, FIRST_REGION, "0000m");
    struct pd_proposal of_region_1 = proposal(f, FIRST_REGION, PD_TRANSFER_LEADER, NO_STORE, 2);
    struct pd_proposal of_other_region =
        proposal(f, f->regions[1].view.id, PD_TRANSFER_LEADER, NO_STORE, 2);
    CHECK_OK(pd_propose(f->pd, &of_region_1, "test", &e), e);
    CHECK_OK(pd_propose(f->pd, &of_other_region, "test", &e), e);
    f->leads = false;
    CHECK(!pd_is_leader(f->pd));
    CHECK_STR(pd_decision(f->pd, 1)->proposals[0].result,
              "another store leads region 1, and is the PD leader now");
    CHECK_STR(pd_decision(f->pd, 0)->proposals[0].result,
              "not known: another store became the PD leader");
    fixture_free(f);
}

/* The row of a directive has the reason of the move, so the next PD leader can show it together with the result. */
TEST(pd_records_the_directives_of_the_former_pd_leader)
{
    struct fixture *f = fixture_new(/* seed */ 5, /* stores */ 4);
    fixture_run(f, 2 * SECOND);
    f->pd->decisions.paid_at = UINT64_MAX; /* so the decision is not saved */
    propose_move(f, FIRST_REGION, /* from */ 1, /* to */ 4);
    sim_world_run_for(f->world, 150000000); /* long enough to save the directive's row */
    uint64_t at_ms = newest_move(f)->at_ms;
    fixture_stop(f);
    fixture_start(f);
    fixture_run(f, SECOND / 5);
    const struct pd_decision *d = newest_move(f);
    CHECK_STR(d->by, "former PD leader");
    CHECK_EQ(d->at_ms, at_ms);
    CHECK_STR(d->proposals[0].reason, "test");
    wait_until_on_stores(f, FIRST_REGION, 2, 3, 4);
    fixture_run(f, 2 * SECOND);
    CHECK(strncmp(newest_move(f)->proposals[0].result, "done after ", 11) == 0);
    fixture_free(f);
}

static void fail_plan(void *self, const struct pd_view *view,
                      void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    struct pd_plan plan = { .rc = ERR_INVALID_ARGUMENT, .error = "split.lua:7: no" };
    (void)self, (void)view;
    done(user, &plan);
}

/* A policy that fails each second does not push out all earlier decisions: of its failures only the first and the
 * newest are kept. */
TEST(pd_keeps_the_first_and_last_of_equal_failures)
{
    struct fixture *f = fixture_new(/* seed */ 6, /* stores */ 3);
    fixture_run(f, 2 * SECOND);
    split(f, FIRST_REGION, "0000m");
    pd_set_policy(f->pd, &(struct pd_policy){ .plan = fail_plan });
    fixture_run(f, 200 * SECOND);
    const struct pd_decision *last = pd_decision(f->pd, 0), *first = pd_decision(f->pd, 1);
    CHECK_EQ(last->rc, ERR_INVALID_ARGUMENT);
    CHECK_STR(last->error, "split.lua:7: no");
    CHECK_EQ(first->rc, ERR_INVALID_ARGUMENT);
    CHECK(last->at_ms - first->at_ms > 100000);
    CHECK_EQ(pd_decision(f->pd, 2)->proposals[0].kind, PD_SPLIT);
    fixture_free(f);
}

/* The PD leader stops at different moments, and its last write is applied or lost. The next PD leader finishes the
 * move. */
TEST(pd_the_next_pd_leader_continues_directives_at_any_step)
{
    unsigned unfinished = 0;
    for (uint64_t moment = 0; moment < 25; moment++) {
        struct fixture *f = fixture_new(/* seed */ 100 + moment, /* stores */ 4);
        fixture_run(f, 2 * SECOND);
        propose_move(f, FIRST_REGION, /* from */ 1, /* to */ 4);
        /* long enough to save the directive's row, from which the next PD leader continues */
        sim_world_run_for(f->world, 150000000);
        fixture_run(f, moment * SECOND / 10);
        fixture_stop(f);
        unfinished += count_rows(f, PD_ROW_DIRECTIVE);
        fixture_start(f);
        wait_until_on_stores(f, FIRST_REGION, 2, 3, 4);
        fixture_run(f, 3 * SECOND);
        CHECK_EQ(count_rows(f, PD_ROW_DIRECTIVE), 0);
        CHECK(is_on_stores(f, FIRST_REGION, 2, 3, 4));
        fixture_free(f);
    }
    /* in some runs the move was still under way, in others done */
    CHECK(unfinished >= 5 && unfinished < 25);
}

/* An administrator transfers a leader. The region gets a cooldown, or the balance policies would undo the transfer at
 * once. The cooldown must survive a change of the PD leader, and then run out. */
TEST(pd_a_region_that_an_administrator_moved_has_a_cooldown)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 3);
    struct pd_region_view v;
    struct err e = { 0 };
    fixture_run(f, 2 * SECOND);
    CHECK(pd_find_region(f->pd, FIRST_REGION, &v));
    CHECK_EQ(v.cooldown_ms, 0);
    uint64_t to = v.leader_store % 3 + 1; /* another one of the three stores */
    struct pd_proposal p = { .kind = PD_TRANSFER_LEADER,
                             .region_id = 1,
                             .to_store = to,
                             .conf_ver = v.conf_ver,
                             .version = v.version,
                             .reason = "test" };
    CHECK_OK(pd_propose(f->pd, &p, "somebody", &e), e);
    fixture_run(f, 10 * SECOND);
    CHECK(pd_find_region(f->pd, FIRST_REGION, &v));
    CHECK_EQ(v.leader_store, to);
    CHECK(v.cooldown_ms > 0 && v.cooldown_ms <= PD_COOLDOWN_MS - 10000);
    fixture_stop(f); /* another store becomes the PD leader */
    fixture_start(f);
    fixture_run(f, 10 * SECOND);
    CHECK(pd_find_region(f->pd, FIRST_REGION, &v));
    CHECK(v.cooldown_ms > PD_COOLDOWN_MS - 30000 && v.cooldown_ms <= PD_COOLDOWN_MS - 20000);
    fixture_run(f, PD_COOLDOWN_MS * (SECOND / 1000));
    CHECK(pd_find_region(f->pd, FIRST_REGION, &v));
    CHECK_EQ(v.cooldown_ms, 0);
    fixture_free(f);
}

TEST(pd_d74_an_operator_for_another_epoch_is_stale)
{
    struct fixture *f = fixture_new(/* seed */ 4, /* stores */ 3);
    struct err e = { 0 };
    fixture_run(f, 2 * SECOND);
    struct pd_proposal p = proposal(f, FIRST_REGION, PD_TRANSFER_LEADER, NO_STORE, 2);
    CHECK_OK(pd_propose(f->pd, &p, "test", &e), e);
    /* a region has at most one operator at a time */
    CHECK_EQ(pd_propose(f->pd, &p, "test", &e), ERR_SERVER_IS_BUSY);
    /* another change: now the operator's epoch is old */
    fixture_region(f, FIRST_REGION)->view.conf_ver++;
    fixture_run(f, SECOND);
    CHECK_EQ(fixture_region(f, FIRST_REGION)->view.leader_store, 1);
    unsigned back = 0;
    const struct pd_decision *d = pd_decision(f->pd, back);
    while (d->count == 0 || d->proposals[0].rc != ERR_OK) /* the newest accepted proposal */
        d = pd_decision(f->pd, ++back);
    CHECK_CONTAINS(d->proposals[0].result, "stale");
    /* with the new epoch the same transfer succeeds */
    p = proposal(f, FIRST_REGION, PD_TRANSFER_LEADER, NO_STORE, 2);
    CHECK_OK(pd_propose(f->pd, &p, "test", &e), e);
    fixture_run(f, SECOND);
    CHECK_EQ(fixture_region(f, FIRST_REGION)->view.leader_store, 2);
    fixture_free(f);
}

/* An administrator cancels a move at different moments. If a learner was added already, it is removed again. */
TEST(pd_d79_a_directive_can_be_given_up_at_any_step)
{
    unsigned cancelled = 0, stayed = 0;
    for (uint64_t moment = 0; moment < 10; moment++) {
        struct fixture *f = fixture_new(/* seed */ 200 + moment, /* stores */ 4);
        struct err e = { 0 };
        err_t rc = ERR_EPOCH_NOT_MATCH;
        fixture_run(f, 2 * SECOND);
        propose_move(f, FIRST_REGION, /* from */ 2, /* to */ 4);
        fixture_run(f, moment * SECOND / 5);
        /* repeated, because the PD leader may not know the region's newest epoch yet */
        for (int i = 0; i < 100 && rc == ERR_EPOCH_NOT_MATCH; i++) {
            struct pd_proposal p = proposal(f, FIRST_REGION, PD_CANCEL, NO_STORE, NO_STORE);
            rc = pd_propose(f->pd, &p, "test", &e);
            fixture_run(f, SECOND / 10);
        }
        cancelled += rc == ERR_OK;
        /* a cancel fails only if the move is done already */
        CHECK(rc == ERR_OK || is_on_stores(f, FIRST_REGION, 1, 3, 4));
        fixture_run(f, 20 * SECOND);
        CHECK(is_on_stores(f, FIRST_REGION, 1, 3, 4) || is_on_stores(f, FIRST_REGION, 1, 2, 3));
        stayed += is_on_stores(f, FIRST_REGION, 1, 2, 3);
        CHECK_EQ(count_rows(f, PD_ROW_DIRECTIVE), 0);
        fixture_free(f);
    }
    print_message("%u were under way, %u stayed\n", cancelled, stayed);
    CHECK(cancelled >= 3 && stayed >= 2);
}

TEST(pd_merges_a_region_with_its_right_neighbour)
{
    struct fixture *f = fixture_new(/* seed */ 11, /* stores */ 3);
    struct err e = { 0 };
    fixture_run(f, 2 * SECOND);
    split(f, FIRST_REGION, "0000m");
    split(f, FIRST_REGION, "0000c");
    struct pd_proposal p = proposal(f, FIRST_REGION, PD_MERGE, NO_STORE, NO_STORE);
    uint64_t middle = f->regions[2].view.id;
    struct pd_region_view v;
    CHECK_OK(pd_propose(f->pd, &p, "test", &e), e);
    /* the right neighbour is busy with the same merge */
    CHECK(pd_find_region(f->pd, middle, &v) && v.busy);
    fixture_run(f, 2 * SECOND);
    CHECK_EQ(f->region_count, 2);
    CHECK(!pd_find_region(f->pd, middle, &v));
    CHECK_EQ(count_rows(f, PD_ROW_REGION), 2);
    CHECK(pd_find_region_by_key(f->pd, BYTES("0000d"), &v) && v.id == 1);
    /* the last region has no right neighbour */
    p = proposal(f, f->regions[1].view.id, PD_MERGE, NO_STORE, NO_STORE);
    CHECK_EQ(pd_propose(f->pd, &p, "test", &e), ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "no known right neighbour");
    /* two regions with different leaders are not merged */
    fixture_region(f, FIRST_REGION)->view.leader_store = 2;
    fixture_run(f, SECOND);
    p = proposal(f, FIRST_REGION, PD_MERGE, NO_STORE, NO_STORE);
    CHECK_EQ(pd_propose(f->pd, &p, "test", &e), ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "transfer one of them first");
    fixture_free(f);
}

TEST(pd_replaces_a_lost_store_and_refuses_it_with_an_empty_directory)
{
    struct fixture *f = fixture_new(/* seed */ 5, /* stores */ 4);
    struct err e = { 0 };
    fixture_run(f, 2 * SECOND);
    split(f, FIRST_REGION, "0000m");
    f->stores[1].up = false;
    fixture_run(f, 15 * SECOND);
    /* the store may come back: its replicas are replaced only after down_ms */
    CHECK(is_on_stores(f, FIRST_REGION, 1, 2, 3));
    wait_until_on_stores(f, FIRST_REGION, 1, 3, 4);
    wait_until_on_stores(f, f->regions[1].view.id, 1, 3, 4);
    f->stores[1].store.incarnation = 7; /* store 2 comes back with a new data directory */
    CHECK_EQ(fixture_heartbeat(f, &f->stores[1], &e), ERR_ALREADY_EXISTS);
    CHECK_CONTAINS(e.msg, "another data directory");
    fixture_free(f);
}

/* Returns true if one of the region's replicas is on the store. */
static bool has_replica(struct fixture *f, uint64_t region, uint64_t store)
{
    return pd_check_find_peer(&fixture_region(f, region)->view, store) != NULL;
}

/* Store 2 is down, and the PD leader changes every 15 s, so no single PD leader sees it silent for down_ms (40 s). The
 * silence must add up across PD leaders, so that the store's replica is replaced in the end. */
TEST(pd_replaces_a_lost_store_although_pd_leaders_change_often)
{
    struct fixture *f = fixture_new(/* seed */ 6, /* stores */ 4);
    f->config.repair.down_ms = 40000;
    fixture_stop(f);
    fixture_start(f);
    fixture_run(f, 2 * SECOND);
    f->stores[1].up = false;
    /* 30 s of silence, under two PD leaders, are less than down_ms */
    for (int i = 0; i < 2; i++) {
        fixture_run(f, 15 * SECOND);
        CHECK(has_replica(f, FIRST_REGION, /* store */ 2));
        fixture_stop(f);
        fixture_start(f);
    }
    /* the store comes back for a moment, so its silence begins anew */
    f->stores[1].up = true;
    fixture_run(f, SECOND);
    f->stores[1].up = false;
    /* Each PD leader stays for 15 s. Store 2 must keep its replica during the first two PD sessions, and must
     * have lost it by the end of the seventh. */
    for (int i = 0; i < 8 && has_replica(f, FIRST_REGION, /* store */ 2); i++) {
        CHECK(i < 7);
        fixture_run(f, 15 * SECOND);
        CHECK(i >= 2 || has_replica(f, FIRST_REGION, /* store */ 2));
        fixture_stop(f);
        fixture_start(f);
    }
    fixture_free(f);
}

TEST(pd_stamps_are_above_those_that_stores_have_seen)
{
    struct fixture *f = fixture_new(/* seed */ 9, /* stores */ 3);
    struct err e = { 0 };
    fixture_run(f, SECOND);
    /* the clock of store 2 is 10 s ahead: the milliseconds of a stamp begin at bit 16 */
    uint64_t ahead = fixture_stamp(f) + ((uint64_t)10000 << 16);
    f->stores[1].hlc = ahead;
    CHECK_OK(fixture_heartbeat(f, &f->stores[1], &e), e);
    CHECK(fixture_stamp(f) > ahead);
    /* the clock of store 2 is far ahead, so its heartbeat is refused */
    f->stores[1].hlc = ahead + ((uint64_t)100000 << 16);
    CHECK_EQ(fixture_heartbeat(f, &f->stores[1], &e), ERR_HLC_REFUSED);
    CHECK(fixture_stamp(f) < f->stores[1].hlc);
    fixture_free(f);
}

TEST(pd_drains_a_store_and_removes_it_for_good)
{
    struct fixture *f = fixture_new(/* seed */ 6, /* stores */ 5);
    struct err e = { 0 };
    fixture_run(f, 2 * SECOND);
    CHECK_EQ(pd_set_desired_state(f->pd, 1, PD_STORE_REMOVED, &e), ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "drain it first");
    /* store 1 begins to drain; it cannot be removed until its replica has moved */
    CHECK_OK(pd_set_desired_state(f->pd, 1, PD_STORE_DRAINING, &e), e);
    fixture_run(f, SECOND / 100);
    CHECK_EQ(pd_set_desired_state(f->pd, 1, PD_STORE_REMOVED, &e), ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "add a store");
    for (int i = 0;
         i < 100 && pd_check_find_peer(&fixture_region(f, FIRST_REGION)->view, 1) != NULL; i++)
        fixture_run(f, SECOND / 5);
    CHECK(pd_check_find_peer(&fixture_region(f, FIRST_REGION)->view, 1) == NULL);
    fixture_run(f, SECOND); /* the new replicas of the region are saved */
    fixture_stop(f);
    fixture_start(f); /* the next PD leader reads the desired state */
    f->pending_writes = 3;
    /* the number of pending writes comes only with the store's first heartbeat to this PD leader */
    CHECK_EQ(pd_set_desired_state(f->pd, 1, PD_STORE_REMOVED, &e), ERR_SERVER_IS_BUSY);
    CHECK_CONTAINS(e.msg, "has sent no heartbeat");
    fixture_run(f, 2 * SECOND);
    CHECK_EQ(pd_set_desired_state(f->pd, 1, PD_STORE_REMOVED, &e), ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "has accepted 3 writes");
    /* no writes are pending any more, but the store still has the data of a replica */
    f->pending_writes = 0;
    f->undeleted_replicas = 1;
    fixture_run(f, 2 * SECOND);
    CHECK_EQ(pd_set_desired_state(f->pd, 1, PD_STORE_REMOVED, &e), ERR_SERVER_IS_BUSY);
    CHECK_CONTAINS(e.msg, "has not deleted all its replicas");
    /* now nothing prevents the removal */
    f->undeleted_replicas = 0;
    fixture_run(f, 2 * SECOND);
    CHECK_OK(pd_set_desired_state(f->pd, 1, PD_STORE_REMOVED, &e), e);
    /* This heartbeat still succeeds: the PD leader refuses the store only after the removal is saved, because the
     * next PD leader has only what is saved. */
    CHECK_OK(fixture_heartbeat(f, &f->stores[0], &e), e);
    sim_world_run_for(f->world, SECOND);
    CHECK_EQ(fixture_heartbeat(f, &f->stores[0], &e), ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "was removed");
    fixture_free(f);
}

/* Store 2 is down, and may be removed. While store 3 is down too, the removal must be refused: region 1 needs one of
 * the two back for a majority, and a removed store can never come back. */
TEST(pd_removes_no_store_that_a_majority_needs)
{
    struct fixture *f = fixture_new(/* seed */ 7, /* stores */ 3);
    struct err e = { 0 };
    fixture_run(f, 2 * SECOND);
    f->stores[1].up = false;
    fixture_run(f, 30 * SECOND);
    CHECK_OK(pd_check_removal(f->pd, 2, &e), e);
    f->stores[2].up = false;
    fixture_run(f, 30 * SECOND);
    CHECK_EQ(pd_check_removal(f->pd, 2, &e), ERR_FAILED_PRECONDITION);
    CHECK_CONTAINS(e.msg, "region 1 has only 1 of 3 voters");
    f->stores[2].up = true;
    fixture_run(f, SECOND);
    CHECK_OK(pd_check_removal(f->pd, 2, &e), e);
    fixture_free(f);
}

struct waiting {
    struct pd_wait wait;
    bool done;
};

static void mark_done(struct pd_wait *w)
{
    container_of(w, struct waiting, wait)->done = true;
}

/* Region 1 refuses a write with the error `refused`: it was split or has other peers by now, or is too busy. The
 * placement driver repeats the write. */
static void check_write_is_repeated(err_t refused)
{
    struct fixture *f = fixture_new(/* seed */ 6, /* stores */ 5);
    struct err e = { 0 };
    struct pd_view view;
    struct waiting w = { .wait.done = mark_done };
    fixture_run(f, 2 * SECOND);
    f->write_rc = refused;
    CHECK_OK(pd_set_desired_state(f->pd, 2, PD_STORE_DRAINING, &e), e);
    pd_wait(f->pd, &w.wait);
    fixture_run(f, SECOND / 2);
    CHECK_OK(pd_get_view(f->pd, &view, &e), e);
    CHECK_STR(view.stores[1].state, "up"); /* "draining" shows only after the row is saved */
    CHECK(!w.done);
    f->write_rc = ERR_OK;
    fixture_run(f, SECOND / 5);
    CHECK(w.done);
    CHECK_EQ(w.wait.rc, ERR_OK);
    CHECK_OK(pd_get_view(f->pd, &view, &e), e);
    CHECK_STR(view.stores[1].state, "draining");
    f->write_rc = refused; /* fixture_free() stops the PD while a write waits */
    CHECK_OK(pd_set_desired_state(f->pd, 2, PD_STORE_SERVING, &e), e);
    fixture_run(f, SECOND / 2);
    fixture_free(f);
}

/* A store that doubts its clock ends its session, but may go on leading region 1 in the same term. */
TEST(pd_next_session_knows_the_write_that_the_last_one_has_left)
{
    struct fixture *f = fixture_new(/* seed */ 6, /* stores */ 5);
    struct err e = { 0 };
    struct pd_view view;
    fixture_run(f, 2 * SECOND);
    CHECK_OK(pd_set_desired_state(f->pd, 2, PD_STORE_DRAINING, &e), e);
    while (f->write == NULL)
        sim_world_run_for(f->world, SECOND / 1000);
    f->leads = false;
    CHECK(!pd_is_leader(f->pd));
    f->leads = true;
    while (!pd_is_leader(f->pd))
        sim_world_run_for(f->world, SECOND / 1000);
    fixture_run(f, SECOND / 5);
    CHECK_OK(pd_get_view(f->pd, &view, &e), e);
    CHECK_STR(view.stores[1].state, "draining");
    fixture_free(f);
}

TEST(pd_repeats_a_write_that_met_another_epoch)
{
    check_write_is_repeated(ERR_EPOCH_NOT_MATCH);
}
TEST(pd_repeats_a_write_that_was_refused_by_a_busy_region)
{
    check_write_is_repeated(ERR_SERVER_IS_BUSY);
    check_write_is_repeated(ERR_UNAVAILABLE);
}

/* Store 1 reports the regions of the first `count` keys of a cluster whose keys are long. Each region has `width` of
 * these keys. Region i + 1 begins at key i + `shift`. */
static void send_long_regions(struct fixture *f, unsigned count, unsigned width, unsigned shift,
                              uint64_t conf_ver, uint64_t version)
{
    struct pd_heartbeat heartbeat = { .store = f->stores[0].store,
                                      .version = f->version,
                                      .min_version = f->min_version };
    struct pd_peer_view peer = { .id = 1, .store = 1 };
    struct buf request = { 0 }, answer = { 0 };
    struct err e = { 0 };
    uint8_t start[4000] = { 1 }, end[4000] = { 1 };
    pd_heartbeat_put(&request, &heartbeat);
    for (unsigned i = 0; i < count; i += width) {
        struct pd_report report = { .region = { .id = i + 1,
                                                .conf_ver = conf_ver,
                                                .version = version,
                                                .start_key = bytes_from(start, sizeof start),
                                                .end_key = bytes_from(end, sizeof end),
                                                .peers = &peer,
                                                .peer_count = 1 },
                                    .term = 1,
                                    .peer = 1 };
        start[1] = (uint8_t)(i + shift);
        end[1] = (uint8_t)(i + shift + width);
        pd_report_put(&request, PD_HEARTBEAT_REPORT, &report);
    }
    CHECK_OK(pd_handle_heartbeat(f->pd, buf_bytes(&request), &answer, &e), e);
    buf_free(&request);
    buf_free(&answer);
}

/* Like send_long_regions(), and gives the PD leader a second to save them. */
static void report_long_regions(struct fixture *f, unsigned count, unsigned width,
                                uint64_t conf_ver, uint64_t version)
{
    send_long_regions(f, count, width, /* shift */ 0, conf_ver, version);
    sim_world_run_for(f->world, SECOND);
}

/* A recovery changes the epochs of all regions at once. Their rows must be saved in writes that fit into the smallest
 * segment of a log, 1 MiB. Otherwise the write fails in every PD session, and ends it. */
TEST(pd_saves_many_changed_regions_with_small_log_segments)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 1);
    struct err e = { 0 };
    uint64_t id;
    f->write_max = 1 << 20;
    for (unsigned count = 20; count <= 200; count += 20)
        report_long_regions(f, count, /* width */ 1, /* conf_ver */ 1, /* version */ 1);
    CHECK_EQ(count_rows(f, PD_ROW_REGION), 200);
    for (int i = 0; i < 10; i++)
        report_long_regions(f, 200, /* width */ 1, /* conf_ver */ 2, /* version */ 1);
    CHECK_OK(pd_allocate_store_id(f->pd, STORAGE_VERSION, &id, &e), e);
    fixture_free(f);
}

/* After a recovery from an old replica of region 1, very many routes differ from the catalog. They are saved in several
 * writes. No version in between has routes that overlap: the store would refuse its delta. */
TEST(pd_saves_many_changed_routes_with_small_log_segments)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 1);
    f->write_max = 1 << 20;
    f->region_count = 0; /* the heartbeats of fixture_run() only fetch the catalog */
    for (unsigned version = 1; version <= 4; version++) {
        /* the first catalog; then all regions merge, split, and merge again */
        unsigned width = version % 2 == 1 ? 1 : 2;
        report_long_regions(f, 250, width, /* conf_ver */ 1, version);
        fixture_run(f, 2 * SECOND);
        CHECK_EQ(count_rows(f, PD_ROW_REGION), 250 / width);
        struct catalog_reader *reader = f->stores[0].metadata.reader;
        CHECK_EQ(catalog_table_count(catalog_reader_enter(reader)), 250 / width);
        catalog_reader_leave(reader);
    }
    fixture_free(f);
}

/* Returns how many of the keys of send_long_regions() store 1 can locate. */
static unsigned count_located(struct fixture *f, unsigned count)
{
    struct pd_region_location location;
    uint8_t key[4000] = { 1 };
    unsigned found = 0;
    for (unsigned i = 0; i < count; i++) {
        key[1] = (uint8_t)i;
        found += pd_metadata_locate(&f->stores[0].metadata, bytes_from(key, sizeof key), &location);
    }
    return found;
}

/* A location is sent only once, and may arrive before the route of its region is saved. */
TEST(pd_store_keeps_locations_that_arrive_before_their_routes)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 1);
    struct err e = { 0 };
    f->region_count = 0;
    send_long_regions(f, 250, /* width */ 1, /* shift */ 0, /* conf_ver */ 1, /* version */ 1);
    sim_world_run_for(f->world, SECOND * 15 / 100); /* the first of several writes has ended */
    for (int i = 0; i < 10; i++) /* the responses ask for the next heartbeat at once */
        CHECK_OK(fixture_heartbeat(f, &f->stores[0], &e), e);
    fixture_run(f, 30 * SECOND);
    CHECK_EQ(count_located(f, 250), 250);
    fixture_free(f);
}

/* The outdated route of region 1 still has the keys of the regions that were split off. Region 1 was split once more
 * than they were, so it has a greater version. */
TEST(pd_store_keeps_locations_of_regions_that_are_within_an_outdated_route)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 1);
    struct err e = { 0 };
    f->region_count = 0;
    report_long_regions(f, 250, /* width */ 250, /* conf_ver */ 1, /* version */ 1);
    fixture_run(f, 2 * SECOND);
    send_long_regions(f, 250, /* width */ 1, /* shift */ 0, /* conf_ver */ 1, /* version */ 2);
    send_long_regions(f, 1, /* width */ 1, /* shift */ 0, /* conf_ver */ 1, /* version */ 3);
    for (int i = 0; i < 10; i++) /* the responses ask for the next heartbeat at once */
        CHECK_OK(fixture_heartbeat(f, &f->stores[0], &e), e);
    fixture_run(f, 30 * SECOND);
    CHECK_EQ(count_located(f, 250), 250);
    fixture_free(f);
}

/* A recovery may give a region a later start key. Its outdated route then reaches into the range to its left. */
TEST(pd_saves_many_routes_whose_start_keys_have_changed)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 1);
    f->region_count = 0;
    report_long_regions(f, 250, /* width */ 2, /* conf_ver */ 1, /* version */ 1);
    fixture_run(f, 2 * SECOND);
    send_long_regions(f, 250, /* width */ 2, /* shift */ 1, /* conf_ver */ 2, /* version */ 2);
    fixture_run(f, 10 * SECOND); /* checks that the store accepts each delta */
    CHECK_EQ(count_located(f, 251), 250);
    fixture_free(f);
}

/* ---- Everything at once ------------------------------------------------------------------- */

/* Stores fail and return, PD leaders change, responses are lost, regions split, merge and move. In the end every region
 * has three voters and no learner. */
TEST(pd_restores_all_replicas_after_random_failures)
{
    for (uint64_t seed = 200; seed < 212; seed++) {
        struct fixture *f = fixture_new(seed, /* stores */ 6);
        f->lost_of_ten = 2;
        fixture_run(f, 2 * SECOND);
        for (int i = 0; i < 60; i++) {
            struct fixture_region *region = &f->regions[prng_below(&f->prng, f->region_count)];
            struct pd_proposal p =
                proposal(f, region->view.id, PD_MOVE, 1 + prng_below(&f->prng, 6),
                         1 + prng_below(&f->prng, 6));
            char key[8];
            snprintf(key, sizeof key, "0000%03u", (unsigned)prng_below(&f->prng, 1000));
            if (prng_chance(&f->prng, 1, 4) && f->region_count < 20) {
                p.kind = PD_SPLIT;
                CHECK_EQ(buf_append(&p.split_key, BYTES(key)), ERR_OK);
            } else if (prng_chance(&f->prng, 1, 6)) {
                p.kind = PD_MERGE;
            }
            (void)!pd_propose(f->pd, &p, "chaos", NULL); /* many are refused */
            buf_free(&p.split_key);
            if (prng_chance(&f->prng, 1, 8)) {
                struct fixture_store *s = &f->stores[prng_below(&f->prng, 6)];
                for (size_t k = 0; k < 6; k++)
                    f->stores[k].up = true; /* at most one store is down */
                s->up = false;
            }
            if (prng_chance(&f->prng, 1, 10)) {
                fixture_stop(f);
                fixture_start(f);
            }
            fixture_run(f, prng_below(&f->prng, 3 * SECOND));
        }
        /* the failures end, and the cluster gets time for its repairs */
        for (size_t k = 0; k < 6; k++)
            f->stores[k].up = true;
        f->lost_of_ten = 0;
        fixture_run(f, 60 * SECOND);
        CHECK_EQ(count_rows(f, PD_ROW_DIRECTIVE), 0);
        for (size_t i = 0; i < f->region_count; i++) {
            const struct pd_region_view *v = &f->regions[i].view;
            CHECK_EQ(v->peer_count, 3);
            for (size_t k = 0; k < 3; k++)
                CHECK(!v->peers[k].learner);
            struct pd_region_view known;
            CHECK(pd_find_region(f->pd, v->id, &known));
            CHECK(known.conf_ver == v->conf_ver && known.version == v->version);
        }
        fixture_free(f);
    }
}

TEST_MAIN()
