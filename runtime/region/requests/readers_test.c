/* Batches of reads, on a simulated machine. */
#include "readers.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/test.h"
#include "sim_world/world.h"

enum { JOBS = 200 };

struct counted {
    struct region_read_job job;
    struct sim_world *world; /* not NULL: the job waits for its disk for a millisecond */
    unsigned runs, ends;
};

static void count_run(struct env_job *job)
{
    struct counted *c = container_of(job, struct counted, job.work);
    c->runs++;
    if (c->world == NULL)
        return;
    struct env *env = sim_world_env(c->world);
    for (uint64_t began = env_now(env), i = 0; env_now(env) - began < MS; i++)
        CHECK(env_dir_sync(env, "/", NULL) == ERR_OK && i < 100000);
}

static void count_end(struct env_job *job)
{
    struct counted *c = container_of(job, struct counted, job.work);
    CHECK_EQ(c->runs, 1);
    c->ends++;
}

struct fixture {
    struct sim_world *world;
    struct region_readers readers;
    struct tally tally;
    struct counted jobs[JOBS];
};

static void start(struct fixture *f, struct counted *c, uint32_t ns)
{
    c->job = (struct region_read_job){ .work = { .run = count_run, .done = count_end },
                                       .item.ns = ns,
                                       .deadline = UINT64_MAX };
    region_readers_work(&f->readers, &c->job);
}

static void begin(struct fixture *f)
{
    *f = (struct fixture){ .world = sim_world_new(1, NULL) };
    CHECK_EQ(region_readers_open(&f->readers, sim_world_env(f->world), &f->tally, "get", NULL),
             ERR_OK);
    for (unsigned i = 0; i < JOBS; i++)
        start(f, &f->jobs[i], 1);
}

static void end(struct fixture *f)
{
    region_readers_close(&f->readers);
    for (unsigned i = 0; i < JOBS; i++)
        CHECK_EQ(f->jobs[i].ends, 1);
    tally_free(&f->tally);
    sim_world_close(f->world);
}

TEST(readers_end_all_jobs_when_they_close)
{
    struct fixture f;
    begin(&f);
    end(&f);
}

TEST(readers_notice_a_thread_that_hangs_while_the_other_works)
{
    struct fixture f;
    begin(&f);
    sim_world_stall_lane(f.world, ENV_LANE_READ, 10 * SECOND);
    sim_world_run_for(f.world, 5 * SECOND);
    CHECK_EQ(f.readers.jobs, 2); /* those of its two batches */
    CHECK(region_readers_hang(&f.readers, 4 * SECOND));
    CHECK(!region_readers_hang(&f.readers, 6 * SECOND));
    sim_world_run_for(f.world, 20 * SECOND);
    CHECK(!region_readers_hang(&f.readers, SECOND));
    end(&f);
}

TEST(readers_deliver_slow_jobs_one_by_one)
{
    struct fixture f;
    begin(&f);
    for (unsigned i = 0; i < JOBS; i++)
        f.jobs[i].world = f.world;
    sim_world_set_lane_time(f.world, ENV_LANE_READ, SECOND, SECOND);
    sim_world_run_for(f.world, 10 * SECOND);
    CHECK(f.readers.jobs >= JOBS - 10 * REGION_READERS);
    end(&f);
}

TEST(readers_serve_another_namespace_before_a_backlog)
{
    struct fixture f;
    struct counted other = { 0 };
    begin(&f);
    for (unsigned i = 0; i < JOBS; i++)
        f.jobs[i].world = f.world;
    sim_world_set_lane_time(f.world, ENV_LANE_READ, SECOND, SECOND);
    sim_world_run_for(f.world, 5 * SECOND);
    uint64_t before = f.readers.ended;
    start(&f, &other, 2);
    while (other.ends == 0)
        sim_world_run_for(f.world, 100 * MS);
    CHECK(f.readers.ended - before < 10);
    CHECK(tally_find(&f.tally, 1)->totals[TALLY_READER_NS] >= before * MS);
    CHECK(tally_find(&f.tally, 2)->totals[TALLY_QUEUED_NS] >= SECOND);
    end(&f);
}

TEST_MAIN()
