#include "disk/ballast.h"

#include "base/test.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"

#define PATH "/store/" NODE_BALLAST_NAME
enum { KIB = 1024, RESERVE_PERCENT = 5 };

struct fixture {
    struct sim_disk *disk;
    struct sim_world *world;
    struct env *env;
};

/* Returns a disk of `capacity` bytes with a data directory. */
static struct fixture fixture_new(uint64_t capacity)
{
    struct err e = { 0 };
    struct fixture f = { .disk = sim_disk_new(1) };
    f.world = sim_world_new(1, f.disk);
    f.env = sim_world_env(f.world);
    CHECK_OK(env_mkdir(f.env, "/store", &e), e);
    sim_disk_set_capacity(f.disk, capacity);
    return f;
}

static void fixture_free(struct fixture *f)
{
    sim_world_close(f->world);
    sim_disk_free(f->disk);
}

/* Returns the size of the ballast file; -1: there is none. */
static int64_t ballast_size(struct fixture *f)
{
    bool is_dir;
    uint64_t size;
    err_t rc = env_stat(f->env, PATH, &is_dir, &size, NULL);
    CHECK(rc == ERR_OK || rc == ERR_NOT_FOUND);
    return rc == ERR_OK ? (int64_t)size : -1;
}

/* Uses `bytes` of the disk for another file, which replaces that of an earlier call. */
static void set_other_file_size(struct fixture *f, size_t bytes)
{
    struct err e = { 0 };
    struct env_file *file = NULL;
    struct buf content = { 0 };
    memset(buf_reserve(&content, bytes), 'x', bytes);
    content.len = bytes;
    struct bytes all = buf_bytes(&content);
    CHECK_OK(env_file_open(f->env, "/others", ENV_OPEN_WRITE | ENV_OPEN_CREATE | ENV_OPEN_TRUNCATE,
                           &file, &e),
             e);
    CHECK_OK(env_file_write(file, 0, &all, 1, &e), e);
    CHECK_OK(env_file_sync(file, &e), e);
    env_file_close(file);
    buf_free(&content);
}

static uint64_t free_bytes(struct fixture *f)
{
    struct err e = { 0 };
    uint64_t available, total;
    /* The simulated disk frees the space of a removed file only after a sync of its directory, because until then a
     * crash could restore the file. */
    CHECK_OK(env_dir_sync(f->env, "/store", &e), e);
    CHECK_OK(env_disk_free(f->env, "/store", &available, &total, &e), e);
    return available;
}

TEST(ballast_reserves_space_and_begins_with_a_note)
{
    struct fixture f = fixture_new(100000 * KIB);
    struct buf text = { 0 };
    uint64_t before = free_bytes(&f);
    node_ballast_ensure(f.env, NULL, "/store", 600 * KIB + 7, RESERVE_PERCENT);
    CHECK_EQ(ballast_size(&f), 600 * KIB + 7);
    CHECK_EQ(before - free_bytes(&f), 600 * KIB + 7);
    CHECK_EQ(sim_disk_unsynced_bytes(f.disk), 0);
    CHECK_EQ(sim_disk_read_file(f.disk, PATH, &text), ERR_OK);
    CHECK(memmem(text.data, 60, "holds room in reserve", 21) != NULL);
    buf_free(&text);
    uint64_t effects = sim_disk_effects(f.disk);
    node_ballast_ensure(f.env, NULL, "/store", 600 * KIB + 7, RESERVE_PERCENT);
    /* nothing is written, because the length was right */
    CHECK_EQ(sim_disk_effects(f.disk), effects);
    fixture_free(&f);
}

TEST(ballast_is_at_most_a_hundredth_of_the_disk)
{
    struct fixture f = fixture_new(10000 * KIB);
    node_ballast_ensure(f.env, NULL, "/store", UINT64_MAX, RESERVE_PERCENT);
    CHECK_EQ(ballast_size(&f), 100 * KIB);
    fixture_free(&f);
}

TEST(ballast_follows_the_config)
{
    struct fixture f = fixture_new(100000 * KIB);
    static const uint64_t sizes[] = { 100, 300 * KIB, 20 };
    for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        node_ballast_ensure(f.env, NULL, "/store", sizes[i], RESERVE_PERCENT);
        CHECK_EQ(ballast_size(&f), sizes[i]);
    }
    node_ballast_ensure(f.env, NULL, "/store", 0, RESERVE_PERCENT);
    CHECK_EQ(ballast_size(&f), -1);
    node_ballast_ensure(f.env, NULL, "/store", 0, RESERVE_PERCENT);
    CHECK_EQ(ballast_size(&f), -1);
    fixture_free(&f);
}

/* An administrator removes the ballast because the disk is full. When the node starts, it must not create the file
 * again, until the disk has room for both the ballast and the reserve. */
TEST(ballast_is_not_made_on_a_disk_without_room)
{
    struct fixture f = fixture_new(1000 * KIB); /* the ballast has 10 KiB, the reserve is 50 KiB */
    node_ballast_ensure(f.env, NULL, "/store", UINT64_MAX, RESERVE_PERCENT);
    CHECK_EQ(ballast_size(&f), 10 * KIB);
    set_other_file_size(&f, 990 * KIB);
    CHECK_EQ(free_bytes(&f), 0);
    node_ballast_ensure(f.env, NULL, "/store", UINT64_MAX, RESERVE_PERCENT);
    CHECK_EQ(ballast_size(&f), 10 * KIB); /* an existing ballast stays */
    /* the administrator removes it */
    struct err e = { 0 };
    CHECK_OK(env_remove(f.env, PATH, &e), e);
    CHECK_EQ(free_bytes(&f), 10 * KIB);
    node_ballast_ensure(f.env, NULL, "/store", UINT64_MAX, RESERVE_PERCENT);
    CHECK_EQ(ballast_size(&f), -1);
    set_other_file_size(&f, 941 * KIB); /* one KiB too few: 59 KiB are free, 60 are needed */
    node_ballast_ensure(f.env, NULL, "/store", UINT64_MAX, RESERVE_PERCENT);
    CHECK_EQ(ballast_size(&f), -1);
    set_other_file_size(&f, 940 * KIB);
    node_ballast_ensure(f.env, NULL, "/store", UINT64_MAX, RESERVE_PERCENT);
    CHECK_EQ(ballast_size(&f), 10 * KIB);
    fixture_free(&f);
}

TEST(ballast_that_cannot_be_written_leaves_nothing_behind)
{
    static const enum sim_fault faults[] = { SIM_FAULT_FULL, SIM_FAULT_WRITE, SIM_FAULT_SYNC };
    for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++) {
        struct fixture f = fixture_new(100000 * KIB);
        uint64_t before = free_bytes(&f);
        sim_disk_plan_fault(f.disk, faults[i], "BALLAST", /* nth */ 1);
        node_ballast_ensure(f.env, NULL, "/store", 700 * KIB, RESERVE_PERCENT);
        CHECK_EQ(sim_disk_fault_count(f.disk, faults[i]), 1);
        CHECK_EQ(ballast_size(&f), -1);
        CHECK_EQ(free_bytes(&f), before);
        node_ballast_ensure(f.env, NULL, "/store", 700 * KIB, RESERVE_PERCENT); /* the next start */
        CHECK_EQ(ballast_size(&f), 700 * KIB);
        fixture_free(&f);
    }
}

/* A write of the ballast fails, and the short file stays, as after a crash. The next start completes it. */
TEST(ballast_that_was_written_in_part_is_completed)
{
    struct fixture f = fixture_new(100000 * KIB);
    sim_disk_plan_fault(f.disk, SIM_FAULT_WRITE, "BALLAST", /* nth */ 2);
    /* the node then tries to remove the short file, which fails too */
    sim_disk_plan_fault(f.disk, SIM_FAULT_NAME, "BALLAST", /* nth */ 2);
    node_ballast_ensure(f.env, NULL, "/store", 700 * KIB, RESERVE_PERCENT);
    CHECK(ballast_size(&f) > 0 && ballast_size(&f) < 700 * KIB);
    node_ballast_ensure(f.env, NULL, "/store", 700 * KIB, RESERVE_PERCENT);
    CHECK_EQ(ballast_size(&f), 700 * KIB);
    fixture_free(&f);
}

TEST_MAIN()
