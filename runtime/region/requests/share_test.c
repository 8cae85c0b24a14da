/* Writes beside a flood in namespace 1. */
#include "testing/fixture_change.inc"
#include "txn/step.h"

enum { BLOBS = 40, BLOB_BYTES = 300000 };

struct flood {
    struct cluster *c;
    struct machine *m;
    struct put puts[BLOBS];
    struct buf bodies[BLOBS];
};

static err_t put_in(struct flood *f, uint8_t ns)
{
    const uint8_t body[] = { 2 << 3, ns, 3 << 3 | 2, 1, 'k' };
    struct put p = { 0 };
    memcpy(p.bytes, body, sizeof body);
    put_propose(f->m, &p, COMMAND_RAW_PUT, p.bytes + sizeof body, 10 * SECOND);
    wait_for(f->c, &p);
    return p.write.rc;
}

/* A step on one key, which is accepted on a full disk. */
static void step_start(struct machine *m, struct put *p, uint32_t ns, enum txn_step_kind kind)
{
    struct buf ops = { 0 }, body = { 0 };
    struct err e = { 0 };
    struct txn_op op = { .key = BYTES("a") };
    if (kind == TXN_COMMIT)
        op = (struct txn_op){ .key = op.key, .write = TXN_WRITE_TOUCH, .ttl_ms = 1000 };
    txn_put_op(&ops, &op);
    struct txn_step step = { kind, .retention_s = 60, .lock.attempt = kind == TXN_RELEASE,
                             .ops = buf_bytes(&ops) };
    *p = (struct put){ .command.namespace_id = ns };
    CHECK_OK(command_make_txn(&p->command, &step, &body, &e), e);
    CHECK(body.len <= sizeof p->bytes);
    p->body = bytes_from(memcpy(p->bytes, body.data, body.len), body.len);
    CHECK_OK(command_decode(COMMAND_TXN, p->body, &p->command, &e), e);
    p->write =
        (struct region_write){ &p->command,
                               &p->body,
                               1,
                               env_now(m->env) + SECOND,
                               .write_class = kind == TXN_COMMIT ? WRITE_RENEWS : WRITE_ENDS_LOCKS,
                               .done = put_done };
    region_propose(m->regions, &p->write);
    buf_free(&ops);
    buf_free(&body);
}

static void begin(struct flood *f, bool is_shared)
{
    *f = (struct flood){ .c = cluster_new(1) };
    f->m = leader(f->c);
    run_for(f->c, 3 * SECOND);
    CHECK_EQ(put_in(f, is_shared ? 2 : 1), ERR_OK);
    sim_world_set_lane_time(f->m->world, ENV_LANE_APPLY, 20 * MS, 20 * MS);
    for (unsigned i = 0; i < BLOBS; i++)
        big_start_at(f->m, &f->puts[i], &f->bodies[i], "k7", BLOB_BYTES);
}

static unsigned count_results(const struct flood *f, err_t rc)
{
    unsigned count = 0;
    for (unsigned i = 0; i < BLOBS; i++)
        count += f->puts[i].done && f->puts[i].write.rc == rc;
    return count;
}

static void end(struct flood *f)
{
    for (unsigned i = 0; i < BLOBS; i++) {
        wait_for(f->c, &f->puts[i]);
        buf_free(&f->bodies[i]);
    }
    CHECK_EQ(f->m->regions->shares.windows.used, 0);
    CHECK_EQ(f->m->regions->shares.bytes.used, 0);
    cluster_free(f->c);
}

TEST(a_put_waits_for_one_window_of_another_namespace)
{
    struct flood f;
    begin(&f, /* is_shared */ true);
    CHECK_EQ(put_in(&f, 2), ERR_OK);
    CHECK(count_results(&f, ERR_OK) <= 2);
    end(&f);
    CHECK_EQ(count_results(&f, ERR_OK), BLOBS);
    for (unsigned i = 1; i < BLOBS; i++)
        CHECK(f.puts[i].write.hlc >= f.puts[i - 1].write.hlc);
}

TEST(a_namespace_alone_has_no_window_and_leaves_a_reserve)
{
    struct flood f;
    begin(&f, /* is_shared */ false);
    run_for(f.c, MS);
    CHECK_EQ(f.m->regions->shares.windows.used, 0);
    f.m->regions->config.uncommitted_max = BLOBS;
    CHECK_EQ(put_in(&f, 1), ERR_SERVER_IS_BUSY);
    CHECK_EQ(put_in(&f, 2), ERR_OK);
    CHECK_EQ(tally_find(&f.m->regions->tally, 1)->totals[TALLY_REFUSALS], 1);
    end(&f);
}

TEST(a_step_that_ends_a_lock_passes_the_flood_of_its_own_namespace)
{
    struct flood f;
    struct put p;
    begin(&f, /* is_shared */ false);
    f.m->regions->config.uncommitted_max = BLOBS;
    step_start(f.m, &p, 1, TXN_RELEASE);
    end(&f);
    CHECK(p.done && p.write.rc == ERR_OK && p.write.hlc <= f.puts[0].write.hlc);
}

TEST(a_flood_of_renewals_counts_for_its_namespace)
{
    static struct put renewals[BLOBS + 1], release;
    struct cluster *c = cluster_new(1);
    struct machine *m = leader(c);
    put_many(m, 1);
    m->regions->config.uncommitted_max = BLOBS;
    for (unsigned i = 0; i <= BLOBS; i++)
        step_start(m, &renewals[i], 1, TXN_COMMIT);
    step_start(m, &release, 2, TXN_RELEASE);
    wait_for(c, &release);
    CHECK_EQ(release.write.rc, ERR_OK);
    CHECK_EQ(tally_find(&m->regions->tally, 1)->totals[TALLY_REFUSALS], 1);
    cluster_free(c);
}

TEST(a_flood_that_only_waits_keeps_its_window_while_another_namespace_writes)
{
    struct flood f;
    begin(&f, /* is_shared */ true);
    for (unsigned before = 0; before < BLOBS; before = count_results(&f, ERR_OK)) {
        CHECK_EQ(put_in(&f, 2), ERR_OK);
        CHECK(count_results(&f, ERR_OK) <= before + 2);
    }
    end(&f);
}

TEST(one_write_of_another_namespace_slows_a_flood_only_briefly)
{
    struct flood f;
    begin(&f, /* is_shared */ true);
    run_for(f.c, 750 * MS);
    CHECK_EQ(count_results(&f, ERR_OK), BLOBS);
    end(&f);
}

/* Runs the flood to its end. Returns the percentage of the time in which a write of another namespace would have had
 * none of it ahead. */
static unsigned idle_percent(struct flood *f, uint64_t apply_ns)
{
    unsigned looks = 0, idle = 0;
    f->m->regions->shares.shared_until = UINT64_MAX;
    sim_world_set_lane_time(f->m->world, ENV_LANE_APPLY, apply_ns, apply_ns);
    for (; !f->puts[BLOBS - 1].done; looks++) {
        run_for(f->c, MS / 4);
        idle += f->m->regions->shares.windows.used == 0;
    }
    end(f);
    CHECK_EQ(count_results(f, ERR_OK), BLOBS);
    return 100 * idle / looks;
}

/* Below a half, the median write of the other namespace would wait behind the flood. */
TEST(a_flood_rests_beside_another_writer_however_quick_its_writes_are)
{
    for (uint64_t apply_ns = MS / 2; apply_ns <= 32 * MS; apply_ns *= 4) {
        struct flood f;
        begin(&f, /* is_shared */ true);
        unsigned percent = idle_percent(&f, apply_ns);
        CHECK(percent > 50 && percent < 70);
    }
}

static uint64_t long_round_trip(void *user, uint64_t store)
{
    (void)user, (void)store;
    return 20 * MS;
}

TEST(a_flood_does_not_rest_for_the_distance_of_its_voters)
{
    struct flood f;
    begin(&f, /* is_shared */ true);
    f.m->regions->config.transport.round_trip_ns = long_round_trip;
    f.m->distance_ns = 10 * MS;
    CHECK(idle_percent(&f, MS / 2) < 40);
}

struct dump {
    struct region_scan scan;
    struct region_store *rs;
    unsigned pages;
};

static err_t skip_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    (void)user, (void)key, (void)version, (void)value;
    return ERR_OK;
}

static void scan_again(struct region_scan *s)
{
    struct dump *d = container_of(s, struct dump, scan);
    buf_free(&s->next);
    d->pages++;
    if (s->rc == ERR_OK)
        region_scan(d->rs, s);
}

/* Returns the pages that namespace 1 scans in 400 ms after a put in `writer`. */
static unsigned count_pages(uint8_t writer, bool may_rest)
{
    struct flood f;
    begin(&f, /* is_shared */ false);
    run_for(f.c, 2 * SECOND);
    sim_world_set_lane_time(f.m->world, ENV_LANE_READ, 10 * MS, 10 * MS);
    CHECK_EQ(put_in(&f, writer), ERR_OK);
    struct dump d = { .rs = f.m->regions,
                      .scan = { .context.may_rest = may_rest,
                                .args = { .ns = 1, .start = BYTES("k7"), .limit = 1 },
                                .deadline = UINT64_MAX,
                                .row = skip_row,
                                .done = scan_again } };
    region_scan(d.rs, &d.scan);
    run_for(f.c, 400 * MS);
    unsigned pages = d.pages;
    while (d.pages == pages)
        run_for(f.c, MS);
    end(&f); /* just after a page, so during its rest */
    CHECK_EQ(d.scan.rc, ERR_UNAVAILABLE);
    return pages;
}

TEST(only_a_long_scan_beside_another_writer_rests)
{
    CHECK(count_pages(1, /* may_rest */ true) >= 38);
    CHECK(count_pages(2, /* may_rest */ false) >= 38);
    unsigned pages = count_pages(2, /* may_rest */ true);
    CHECK(pages >= 12 && pages <= 15);
}

TEST(waiting_writes_follow_a_split)
{
    struct flood f;
    begin(&f, /* is_shared */ true);
    f.m->regions->shares.shared_until = UINT64_MAX;
    split_at(f.c, 1, "k5", 20);
    wait_for(f.c, &f.puts[BLOBS - 1]);
    CHECK_EQ(f.puts[BLOBS - 1].write.rc, ERR_OK);
    CHECK(info_of(f.m, 20).last > BLOBS / 2);
    end(&f);
}

TEST(waiting_writes_of_a_deposed_leader_are_not_in_doubt)
{
    struct flood f;
    begin(&f, /* is_shared */ true);
    f.m->regions->shares.shared_until = UINT64_MAX;
    f.m->isolated = true;
    end(&f);
    CHECK_EQ(count_results(&f, ERR_NOT_LEADER), BLOBS - 1);
}

TEST(writes_that_would_be_late_are_refused_on_arrival)
{
    enum { FIRST = 40, BURST = 200 };
    static struct put puts[BURST], tick;
    struct cluster *c = cluster_new(1);
    struct machine *m = leader(c);
    put_many(m, 1);
    sim_world_set_lane_time(m->world, ENV_LANE_LOG, 200 * MS, 200 * MS);
    for (unsigned i = 0; i < FIRST; i++)
        put_start(m, &puts[i], "k", "v", SECOND);
    wait_for(c, &puts[FIRST - 1]);
    for (unsigned i = 0; i < BURST; i++)
        put_start(m, &puts[i], "k", "v", i < BURST - 1 ? SECOND : 10 * SECOND);
    CHECK(puts[BURST - 2].done && puts[BURST - 2].write.rc == ERR_SERVER_IS_BUSY);
    CHECK(!forecast_is_late(&region_find(m->regions, 1)->writes.forecast, /* ns */ 2, BURST,
                            env_now(m->env) + SECOND, env_now(m->env)));
    step_start(m, &tick, 1, TXN_TICK);
    wait_for(c, &tick);
    CHECK_EQ(tick.write.rc, ERR_OK);
    CHECK(puts[FIRST].write.rc == ERR_OK && puts[BURST - 1].write.rc == ERR_OK);
    cluster_free(c);
}

TEST(writes_that_wait_too_long_for_their_window_are_refused_and_not_in_doubt)
{
    struct flood f;
    begin(&f, /* is_shared */ true);
    f.m->regions->shares.shared_until = UINT64_MAX;
    sim_world_set_lane_time(f.m->world, ENV_LANE_APPLY, 100 * MS, 100 * MS);
    for (unsigned i = 0; i < BLOBS; i++)
        f.puts[i].write.deadline = env_now(f.m->env) + 3 * SECOND;
    end(&f);
    CHECK(count_results(&f, ERR_SERVER_IS_BUSY) > 0);
    CHECK_EQ(count_results(&f, ERR_OK) + count_results(&f, ERR_SERVER_IS_BUSY), BLOBS);
}

TEST_MAIN()
